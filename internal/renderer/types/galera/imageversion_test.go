package galera_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/galera"
)

func TestVersionInTheVariablesOfAnImage(t *testing.T) {
	for variable, want := range map[string]string{"1:10.11.14+maria~ubu2204": "10.11.14", "11.8.3": "11.8.3", "": ""} {
		if got := (galera.Renderer{}).ImageVersion(map[string]string{"MARIADB_VERSION": variable}); got != want {
			t.Errorf("%q: got %q, want %q", variable, got, want)
		}
	}
}
