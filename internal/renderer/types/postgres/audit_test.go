package postgres

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

func TestWhichPatroniCanLoseWrites(t *testing.T) {
	for output, isUnsafe := range map[string]bool{
		"patroni 2.1.4": true, "patroni 3.0.2": true, "patroni 3.0.4": true,
		"patroni 3.1.0": false, "patroni 3.10.0": false, "patroni 4.0.7": false, "something else": false,
	} {
		machine := renderertest.NewMachine(t)
		machine.Programs["patroni"] = func([]string) incus.ExecResult { return incus.ExecResult{Stdout: []byte(output + "\n")} }

		if warnings := (Renderer{}).Audit(t.Context(), machine, "db-0-g0"); (len(warnings) > 0) != isUnsafe {
			t.Errorf("%s: got %v", output, warnings)
		}
	}
}

func TestWhichNameADatabaseMayHave(t *testing.T) {
	for name, isValid := range map[string]bool{
		"shop": true, "shop_2": true, "": false, "Shop": false, `a"b`: false, "a'b": false, "a\nb": false,
		"postgres": false, "pg_monitor": false, replicationUser: false, strings.Repeat("a", 64): false,
	} {
		if err := checkDatabaseName(name); (err == nil) != isValid {
			t.Errorf("%q: got %v", name, err)
		}
	}
}
