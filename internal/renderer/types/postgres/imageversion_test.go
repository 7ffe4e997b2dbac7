package postgres_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
)

func TestVersionInTheVariablesOfAnImage(t *testing.T) {
	for _, one := range []struct{ major, version, want string }{
		{"17", "17.6-1.pgdg13+1", "17.6"}, {"17", "17.6", "17.6"}, {"18", "18~rc1-1.pgdg13+1", "18rc1"}, {"18", "18beta3", "18beta3"},
		{"9.6", "9.6.24-1.pgdg90+1", "9.6.24"}, {"17", "", "17"}, {"", "16.4", "16.4"}, {"17", "16.4", "17"}, {"", "", ""},
	} {
		if got := (postgres.Renderer{}).ImageVersion(map[string]string{"PG_MAJOR": one.major, "PG_VERSION": one.version}); got != one.want {
			t.Errorf("%+v: got %q", one, got)
		}
	}
}
