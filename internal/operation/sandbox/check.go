package sandbox

import (
	"context"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
)

// Check returns the errors that would keep the sandbox from running, and warnings about how it differs from the live Apps. It changes nothing.
func (s Sandbox) Check(ctx context.Context) ([]inventory.Problem, error) {
	t, err := s.prepareTrial(ctx)
	if err != nil {
		return nil, err
	}
	return t.problems(ctx), nil
}

// problems returns the errors and warnings of Check. A trial is one run or check of the sandbox.
func (t *trial) problems(ctx context.Context) []inventory.Problem {
	var offline []string
	if nodes, err := fleet.Read(ctx, t.Engine.Incus); err == nil { // if the nodes can't be read, none counts as offline
		offline = nodes.Offline()
	}
	all := t.validationErrors(offline)
	if len(t.missingFeatures) > 0 {
		all = append(all, inventory.Warning("Sandbox differs", "it lacks %s. Software that needs these to start fails there",
			strings.Join(t.missingFeatures, ", ")).As(app.ShownOnce))
	}

	// Check each pool that the sandbox uses for free space, without an estimate of how much the sandbox needs.
	needs := map[inventory.Location]uint64{{Pool: t.rootPool, Node: t.node}: 0}
	for _, v := range t.live.Volumes {
		if v.Node == "" || v.Node == t.node {
			needs[v.Location] = 0
		}
	}
	return slices.Concat(all, t.memoryProblems(ctx), restore.SpaceProblems(ctx, t.Engine.Incus, needs))
}

// validationErrors returns the reasons why the sandbox can't run, or could not be isolated from live data.
func (t *trial) validationErrors(offlineNodes []string) (all []inventory.Problem) {
	reject := func(format string, args ...any) {
		all = append(all, inventory.Refusal("it can't run in a sandbox, because "+format+". Remove rehearse and drill_every", args...))
	}
	if len(t.unsealableApps) > 0 {
		reject("raw.lxc or raw.qemu of %s may reach outside", inventory.Joined(t.unsealableApps))
	}
	if len(offlineNodes) > 0 {
		all = append(all, inventory.Refusal("a sandbox needs a new network, but Incus creates none while a node is offline: %s. "+
			"Bring the node back, or do without rollout.rehearse until then", inventory.Joined(offlineNodes)))
	}

	// a.Alone is set if the sandbox runs a single member of a clustered App, which needs neither other nodes nor upstreams (the Apps that it depends on).
	a := t.Wants[0].App
	if !a.Alone && (len(t.live.Nodes()) > 1 || len(t.sandboxRequests[0].Nodes) > 1) {
		reject("it is on several nodes")
	}
	if kind, err := t.Engine.Types.Get(a.Type); err == nil && !a.Alone {
		if class, _ := plan.ClassOf(kind, a); class.AllowsRolling() { // only Apps whose instances form a cluster allow it
			reject("its instances form a cluster")
		}
		for _, spec := range kind.Type().Upstreams {
			if upstream, used := a.Upstreams[spec.Name]; used && t.sandboxNames[upstream.App] == "" { // the sandbox has no copy of the upstream
				reject("it needs its upstream %q, which has data of its own", spec.Name)
			}
		}
	}
	// A volume with Existing set is managed by the user, and is not copied. The sandbox could only mount it read-only, which is accepted for a shared
	// volume and for a stack's service.
	if at := slices.IndexFunc(a.Volumes, func(v renderer.Volume) bool { return v.Existing != "" && !v.Shared }); at >= 0 && !a.IsService() {
		reject("the provider doesn't copy the existing volume %s", a.Volumes[at].Existing)
	}
	return all
}

// memoryProblems warns if the server has less free memory than the live instances use, and then sets t.mayLackMemory. It only warns, because the
// measured usage includes caches, which the kernel can free. If the server's memory can't be read, there is no warning.
func (t *trial) memoryProblems(ctx context.Context) []inventory.Problem {
	var used int64
	isCopied := func(raw incus.Instance) bool { return t.sandboxNames[raw.Config[app.KeyApp]] != "" && raw.State != nil }
	for _, raw := range t.project.Where(isCopied) {
		if t.Wants[0].App.Alone { // the sandbox runs only one member of the cluster
			used = max(used, raw.State.Memory.Usage)
		} else {
			used += raw.State.Memory.Usage
		}
	}

	server, err := t.Engine.Incus.UseTarget(t.node).GetResources(ctx)
	if err != nil || used <= server.Memory.Total-server.Memory.Used {
		return nil
	}

	t.mayLackMemory = true
	return []inventory.Problem{inventory.Warning("Not enough memory", "a sandbox is a second copy of what uses %s, but the server has %s free. "+
		"Free some memory, or remove rehearse and drill_every", humanize.IBytes(uint64(used)), humanize.IBytes(uint64(server.Memory.Total-server.Memory.Used)))}
}
