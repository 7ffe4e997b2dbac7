package members

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestWhichVolumeANewClusterWouldLeaveOut(t *testing.T) {
	for _, c := range []struct {
		what, replica, retain string
		phase                 app.Phase
		isLeftOut             bool
	}{
		{"that of a configured replica", "0", "true", app.Active, false},
		{"that of another replica", "2", "true", app.Active, true},
		{"one that the destroy deletes", "2", "false", app.Active, false},
		{"one that has never served", "2", "true", app.Candidate, false},
	} {
		config := map[string]string{app.KeyReplica: c.replica, app.KeyRetain: c.retain, app.KeyPhase: string(c.phase)}
		v := volume.Stored{StorageVolume: incus.StorageVolume{Name: "db-data", Config: config}}

		if got := leftOut([]volume.Stored{v}, map[string]plan.Rendered{"0": {}}); (len(got) > 0) != c.isLeftOut {
			t.Errorf("%s: got %q", c.what, got)
		}
	}
}
