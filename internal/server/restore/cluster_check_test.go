package restore

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestToWhichRestorePointAClusterMayReturn(t *testing.T) {
	for _, c := range []struct {
		what, version string
		replicas      []string // the replicas whose volumes still exist; the restore point originally had two
		want          string   // a part of the last problem
		refused       bool
	}{
		{"the same version", "17.6", []string{"0", "1"}, "becomes restore point db-g1-17.6", false},
		{"an earlier patch", "17.5", []string{"0", "1"}, "so that you can undo this", false},
		{"a deleted volume", "17.6", []string{"1"}, "only 1 of its 2 volumes", false},
		{"an earlier major version", "15.18", []string{"0", "1"}, "which version 17.6 can't open", true},
		{"a later major version", "18.1", []string{"0", "1"}, "which version 17.6 can't open", true},
		{"a replica that is gone", "17.6", []string{"0", "2"}, `replica "2", which may have its latest data`, true},
	} {
		p := Point{Name: "db-g0", Apps: []App{{Name: "db", Version: c.version}}, Volumes: make([]Volume, 2)}
		for _, key := range c.replicas {
			p.seedVolumes = append(p.seedVolumes, volume.Stored{StorageVolume: incus.StorageVolume{Config: map[string]string{app.KeyReplica: key}}})
		}
		change := PlannedApp{Plan: plan.Plan{Versions: postgres.Renderer{}.Type().Versions, Rendered: map[string]plan.Rendered{"0": {}, "1": {}}}}
		change.Want.App.Name, change.Want.App.Version = "db", "17.6"

		all := ClusterReturn{Target: &p, UndoPointName: "db-g1-17.6"}.problems(change)
		if last := all[len(all)-1]; (last.WarningTitle == "") != c.refused || !strings.Contains(last.Err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.what, all, c.want)
		}
	}
}
