package rollout

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func TestWhichRootDisksARollbackResets(t *testing.T) {
	client := incustest.New(incustest.WithPool("slow", "dir")).Client(t)
	const quick, slow = incustest.DefaultPool, "slow"
	on := func(pool string) *inventory.Instance {
		return &inventory.Instance{Name: "web", Devices: map[string]map[string]string{"root": {"type": "disk", "path": "/", "pool": pool}}}
	}
	only := func(device map[string]string) *inventory.Instance {
		return &inventory.Instance{Name: "web", Devices: map[string]map[string]string{"other": device}}
	}

	for _, c := range []struct {
		what     string
		wish     plan.RootDisk
		action   plan.Action
		instance *inventory.Instance
		isReset  bool
	}{
		{"an unchanged instance", plan.ResetDiskIfQuick, plan.Leave, on(quick), true},
		{"one that is updated in place", plan.ResetDiskIfQuick, plan.Update, on(quick), true},
		{"one that is started", plan.ResetDiskIfQuick, plan.Start, on(quick), true},
		{"one on a slow pool, if the user insists", plan.ResetDisk, plan.Leave, on(slow), true},

		{"one on a slow pool", plan.ResetDiskIfQuick, plan.Leave, on(slow), false},
		{"one whose disk must stay", plan.LeaveDisk, plan.Leave, on(quick), false},
		{"one that is replaced", plan.ResetDisk, plan.Replace, on(quick), false},
		{"a replica without an instance", plan.ResetDisk, plan.Leave, nil, false},
		{"only a volume is on a quick pool", plan.ResetDiskIfQuick, plan.Leave, only(map[string]string{"type": "disk", "path": "/data", "pool": quick}), false},
		{"only another device has that path", plan.ResetDiskIfQuick, plan.Leave, only(map[string]string{"type": "unix-char", "path": "/"}), false},
	} {
		r := &run{scope: &scope{Incus: client}, group: &group{}}
		r.want.RootDisk = c.wish
		r.plan.Tasks = []plan.Task{{Action: c.action, Current: c.instance}}

		if err := chooseDisksToReset(r, t.Context()); err != nil || (len(r.group.joint.disksToReset) > 0) != c.isReset {
			t.Errorf("%s: it resets %q: %v", c.what, r.group.joint.disksToReset, err)
		}
	}
}
