package retained

import (
	"maps"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func TestRenamingLeavesUnrelatedVolumesAlone(t *testing.T) {
	r := Renaming{From: "db", To: "pg", newNames: map[string]string{"db-0-data": "pg-0-data"}}
	history := plan.History{Builds: []plan.Build{{Mounts: map[string]string{"/data": "db-0-data", "/dumps": "dbdump", "/more": "db-dumps"}}}}
	want := map[string]string{"/data": "pg-0-data", "/dumps": "dbdump", "/more": "db-dumps"}
	if got := r.renameMounts(history).Builds[0].Mounts; !maps.Equal(got, want) {
		t.Errorf("the mounts are %v, want %v", got, want)
	}
}
