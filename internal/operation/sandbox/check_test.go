package sandbox

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

func TestSecondCopyNeedsMemoryAndSpace(t *testing.T) {
	var hardware incus.Resources
	hardware.Memory.Total, hardware.Memory.Used = 4<<30, 3<<30
	server := incustest.New()
	server.SetHardware(hardware)
	db := incus.Instance{Config: map[string]string{app.KeyApp: "db"}, State: &incus.InstanceState{}}
	box := &trial{
		Sandbox: Sandbox{Engine: &rollout.Engine{Incus: server.Client(t)}}, names: map[string]string{"db": temporary.SandboxName("db")},
		project: inventory.Project{Instances: []incus.Instance{db}},
	}
	for gibibytes, want := range map[int64]string{1: "", 100: "uses 100 GiB, but the server has 1.0 GiB free"} {
		db.State.Memory.Usage = gibibytes << 30
		if found := box.memoryProblems(t.Context()); (len(found) > 0) != (want != "") || (want != "" && !strings.Contains(found[0].Err.Error(), want)) {
			t.Errorf("with %d GiB of memory: %v, want %q", gibibytes, found, want)
		}
		needs := map[inventory.Place]uint64{{Pool: incustest.DefaultPool}: uint64(gibibytes << 30)}
		if err := inventory.Errors(box.SpaceProblems(t.Context(), needs)); (err != nil) != (want != "") {
			t.Errorf("with %d GiB of data in a pool of 100 GiB: %v", gibibytes, err)
		}
	}
}
