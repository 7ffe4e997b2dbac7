package sandbox

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestSecondCopyNeedsMemory(t *testing.T) {
	var hardware incus.Resources
	hardware.Memory.Total, hardware.Memory.Used = 4<<30, 3<<30
	server := incustest.New()
	server.SetHardware(hardware)
	db := incus.Instance{Config: map[string]string{app.KeyApp: "db"}, State: &incus.InstanceState{}}
	box := &trial{
		Sandbox:      Sandbox{Engine: &rollout.Engine{Incus: server.Client(t)}, Wants: make([]plan.Request, 1)},
		sandboxNames: map[string]string{"db": temporary.SandboxName("db")},
		project:      inventory.Project{Instances: []incus.Instance{db}},
	}
	for gibibytes, want := range map[int64]string{1: "", 100: "uses 100 GiB, but the server has 1.0 GiB free"} {
		db.State.Memory.Usage = gibibytes << 30
		if found := box.memoryProblems(t.Context()); (len(found) > 0) != (want != "") || (want != "" && !strings.Contains(found[0].Err.Error(), want)) {
			t.Errorf("with %d GiB of memory: %v, want %q", gibibytes, found, want)
		}
	}
}

// withDatabase is an App type that has an upstream, and forms a cluster if it is asked to.
type withDatabase struct {
	renderer.Renderer
	class app.Class
}

func (w withDatabase) Type() renderer.Type {
	return renderer.Type{Name: "shop", Class: w.class, Upstreams: []renderer.UpstreamSpec{{Name: "database"}}}
}

func (w withDatabase) Get(string) (renderer.Renderer, error) { return w, nil }

func TestWhatKeepsASandboxFromRunning(t *testing.T) {
	mounts := func(v renderer.Volume, stack string) func(*trial) {
		return func(box *trial) { box.Wants[0].App.Volumes, box.Wants[0].App.Owner = []renderer.Volume{v}, stack }
	}
	uses := func(name string) func(*trial) {
		return func(box *trial) { box.Wants[0].App.Upstreams = map[string]renderer.Upstream{"database": {App: name}} }
	}
	onTwoNodes := []volume.Stored{{Location: inventory.Location{Node: "m1"}}, {Location: inventory.Location{Node: "m2"}}}

	for _, c := range []struct {
		what    string
		edit    func(*trial)
		offline []string
		want    string
	}{
		{"a volume of its own", mounts(renderer.Volume{}, ""), nil, ""},
		{"an offline node", func(*trial) {}, []string{"m2"}, "while a node is offline"},
		{"raw.lxc", func(box *trial) { box.unsealableApps = []string{"web"} }, nil, "may reach outside"},
		{"it runs on two nodes", func(box *trial) { box.live.Volumes = onTwoNodes }, nil, "on several nodes"},
		{"it will", func(box *trial) { box.sandboxRequests[0].Nodes = []string{"m1", "m2"} }, nil, "on several nodes"},
		{"a cluster", func(box *trial) { box.Engine.Types = withDatabase{class: app.QuorumMember} }, nil, "form a cluster"},
		{"one member of it", func(box *trial) {
			box.Engine.Types = withDatabase{class: app.QuorumMember}
			box.live.Volumes = onTwoNodes
			box.Wants[0].App.Alone = true
		}, nil, ""},
		{"an upstream with a copy", uses("db"), nil, ""},
		{"an upstream without one", uses("other"), nil, "needs its upstream"},
		{"an existing volume", mounts(renderer.Volume{Existing: "photos"}, ""), nil, "doesn't copy the existing volume"},
		{"a shared one", mounts(renderer.Volume{Existing: "photos", Shared: true}, ""), nil, ""},
		{"one of a service", mounts(renderer.Volume{Existing: "photos"}, "shop"), nil, ""},
	} {
		box := &trial{sandboxRequests: make([]plan.Request, 1), sandboxNames: map[string]string{"db": temporary.SandboxName("db")}}
		box.Sandbox = Sandbox{Engine: &rollout.Engine{Types: withDatabase{class: app.Stateless}}, Wants: make([]plan.Request, 1)}
		c.edit(box)
		if err := inventory.Errors(box.validationErrors(c.offline)); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v", c.what, err)
		}
	}
}

func TestARehearsalNeedsInstantSnapshots(t *testing.T) {
	for driver, isRefused := range map[string]bool{"dir": true, "btrfs": false} {
		server := incustest.New(incustest.WithPool("data", driver))
		box := Sandbox{Engine: &rollout.Engine{Incus: server.Client(t)}}
		live := restore.Live{Volumes: []volume.Stored{{Location: inventory.Location{Pool: "data"}}}}
		if found, err := box.poolProblems(t.Context(), live); err != nil || (len(found) > 0) != isRefused {
			t.Errorf("%s: got %v, %v", driver, found, err)
		}
	}
}
