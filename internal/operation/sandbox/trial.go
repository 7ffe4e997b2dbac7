package sandbox

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// trial is a Sandbox with what the server says.
type trial struct {
	Sandbox
	name      string
	network   network.Network
	project   inventory.Project
	live      restore.Live
	node      string // empty on a standalone server
	rootPool  string
	lowLevel  bool              // the project allows raw.lxc
	cramped   bool              // the server may lack the memory
	config    map[string]string // for all instances
	names     map[string]string // see Fill
	upstreams []incus.Instance  // to copy
	requests  []plan.Request    // one for each of Wants
	lacks     []string          // what the live instances have
	leaks     []string          // the Apps that can't be sealed
}

// read changes nothing.
func (s Sandbox) read(ctx context.Context) (t *trial, err error) {
	e, owner := s.Engine, rollout.OwnerOf(s.Wants)
	var stopped []string
	for _, want := range s.Wants {
		if want.Stopped {
			stopped = append(stopped, "the stopped service "+want.App.Config[app.KeyService])
		}
	}
	s.Wants = slices.DeleteFunc(slices.Clone(s.Wants), func(want plan.Request) bool { return len(want.ReplicaList()) == 0 || want.Stopped })
	if len(s.Wants) == 0 {
		return nil, inventory.Refusal("a sandbox would have nothing to start. Remove rehearse and drill_every").Err
	}
	t = &trial{Sandbox: s, name: temporary.SandboxName(owner), network: temporary.SandboxNetwork(e.Incus.Project(), owner), lacks: stopped}
	t.names = map[string]string{owner: t.name}
	t.project, err = inventory.ReadProject(ctx, e.Incus, inventory.AllStates)
	if err != nil {
		return nil, err
	}
	t.live, err = e.ReadLive(ctx, s.Wants)
	if err != nil {
		return nil, err
	}
	if err := t.readServer(ctx); err != nil {
		return nil, err
	}
	for _, want := range s.Wants {
		t.names[want.App.Name] = t.name + strings.TrimPrefix(want.App.Name, owner)
	}
	if s.Wants[0].App.IsService() { // a service that the update removes is not in the sandbox
		t.live.Volumes = slices.DeleteFunc(t.live.Volumes, func(v volume.Stored) bool { return t.names[v.Identity().Holder()] == "" })
	}
	t.chooseUpstreams()
	for n, want := range s.Wants {
		at, err := e.HostLike(ctx, s.Wants[n:n+1])
		if err != nil && at.Root() == nil { // the engine reports what else is missing
			return nil, err
		}
		t.rootPool, t.requests = at.Root()["pool"], append(t.requests, t.request(want, at))
	}
	return t, nil
}

func (t *trial) readServer(ctx context.Context) error {
	server, err := t.Engine.Incus.GetServer(ctx)
	if err != nil {
		return err
	}
	project, err := t.Engine.Incus.GetProject(ctx, t.network.Project)
	if err != nil {
		return err
	}
	if app.IsTrue(project.Config["features.networks"]) && project.Name != "default" {
		return inventory.Refusal("a sandbox needs a bridge, but project %q has networks of its own. Remove rehearse and drill_every", project.Name).Err
	}
	t.config = map[string]string{inventory.BootKey: inventory.NoBoot, "security.protection.delete": "false"}
	t.lowLevel = !app.IsTrue(project.Config["restricted"])
	if t.lowLevel && server.HasExtension("instance_limits_oom") {
		t.config["limits.memory.oom_priority"] = "1000" // if the memory runs out, the kernel kills the sandbox first
	}
	if server.Environment.ServerClustered { // each node has its own bridge
		t.node = cmp.Or(append(t.live.Nodes(), t.Wants[0].Node, server.Environment.ServerName)...)
		if first := t.Wants[0]; first.App.Alone {
			t.node = cmp.Or(first.ReplicaList()[0].Node, t.node)
		}
	}
	return nil
}

// request returns the request that creates an App in the sandbox. at has its settings with those of its profiles.
func (t *trial) request(want plan.Request, at toolbox.Host) plan.Request {
	live := want.App
	in := plan.Request{
		DesiredState: plan.DesiredState{
			App:      renderer.App{AppSpec: softwareOf(live.AppSpec), Secrets: live.Secrets, Variables: live.Variables, WrittenPaths: live.WrittenPaths},
			Replicas: want.Replicas, Nodes: want.Nodes, Node: t.node, OfflineNodes: want.OfflineNodes, Overrides: want.Overrides,
			Rollout: want.Rollout, Health: want.Health, Page: want.Page, OnFailure: plan.Keep,
			FixedName: want.FixedName, VersionImplied: want.VersionImplied, FollowTag: want.FollowTag, Spellings: want.Spellings,
		},
		Prior: plan.Prior{New: true}, Start: want.Start,
		Expected: plan.Expected{Fingerprint: want.Expected.Fingerprint, Digest: want.Expected.Digest},
	}
	if live.IsService() && want.Replicas.PerNode { // a sandbox is on one node
		in.Replicas, in.Nodes = app.Replicas{Count: 1}, nil
	}
	in.Watch.Timing = want.Watch.Timing
	in.Start.IsSandboxed = true
	in.Page.Proxy = want.Proxy()
	in.Page.Named = want.NamedPorts()
	for _, p := range want.Start.Pages { // no proxy has a site for the sandbox
		in.Page.Host = cmp.Or(in.Page.Host, p.Host)
	}
	in.SharesSafely = want.SharesSafely
	in.Rollout.Rehearse = false
	in.Rollout.MinHealthyTime += in.Rollout.SettleTime // a creation has none
	in.Rollout.HealthyDeadline += in.Rollout.SettleTime
	a := &in.App
	a.Name = t.names[live.Name]
	a.Alone = live.Alone
	a.Owner = t.names[live.Owner]
	a.Network = t.network.Name()
	a.Config = map[string]string{}
	maps.Copy(a.Config, live.Config)
	maps.Copy(a.Config, t.config)
	if a.IsService() {
		a.Config[app.KeyStack] = a.Owner
	}
	if want.Replicas.Single() && !a.VM {
		t.keepHostName(a.Config, at.Config, live.Name)
	}
	a.Container.Hosts = slices.DeleteFunc(slices.Clone(a.Container.Hosts), func(h renderer.Host) bool { // an overlay has the live services there
		return !strings.HasPrefix(h.Address, "127.") && slices.ContainsFunc(t.Layout, func(m network.Member) bool { return m.Names[h.Name] != "" })
	})
	t.mount(live, a, at)
	t.replaceShares(a)
	t.sealShares(&a.Container.Options)
	if a.Container.Options.Docker.Server != "" {
		a.Container.Options.Docker = launcher.Docker{}
		t.lack("Docker's socket")
	}
	if shared := &a.Container.Options.Network; shared.Joins != "" {
		shared.Joins = cmp.Or(t.names[shared.Joins], t.name) // never a live instance
		a.Devices["eth0"] = map[string]string{"type": "none"}
	}
	t.renameUpstreams(want, &in)
	return in
}

// mount gives an App in the sandbox its volumes and devices.
func (t *trial) mount(live renderer.App, a *renderer.App, at toolbox.Host) {
	a.Devices = map[string]map[string]string{}
	a.HostPaths = map[string]renderer.HostPath{}
	a.Volumes = nil
	maps.Copy(a.Devices, live.Devices)
	for _, v := range live.Volumes {
		if v.Existing != "" { // as a device, of which the engine takes no snapshot
			pool := cmp.Or(v.Pool, at.Root()["pool"])
			at.Devices[v.Name] = map[string]string{"type": "disk", "pool": pool, "source": v.Source(v.Existing), "path": v.Path}
			continue
		}
		if v.Common != nil {
			v.Common = new(*v.Common)
			v.Common.Owner, v.Common.Adopts = a.Owner, ""
			v.Common.Folder = ""
		}
		a.Volumes = append(a.Volumes, v)
		delete(at.Devices, v.Name)
	}
	maps.Copy(a.Devices, t.seal(live.Name, at.Config, at.Devices))
	for name := range live.HostPaths {
		if a.Devices[name]["type"] != "none" && a.Devices[name]["pool"] == "" {
			a.HostPaths[name] = renderer.ExistingPath // a missing one is not created
		}
	}
}

// replaceShares mounts the stand-ins of the shares that have one.
func (t *trial) replaceShares(a *renderer.App) {
	var live []launcher.Share
	for _, share := range a.Container.Options.Shares {
		var device map[string]string
		if slices.Contains(t.SavedShares, share.String()) {
			device = t.StandIn(map[string]string{"source": share.String(), "path": share.Path, "readonly": strconv.FormatBool(share.ReadOnly)})
		}
		if device == nil {
			live = append(live, share)
			continue
		}

		a.Devices["for-"+renderer.Tmpfs{Path: share.Path}.DeviceName()] = device
		a.Tmpfs = slices.DeleteFunc(slices.Clone(a.Tmpfs), func(holder renderer.Tmpfs) bool { return holder.Path == share.Path })
	}
	a.Container.Options.Shares = live
}

// usePoolsOf makes the Apps find their copies, also if the update moves the originals.
func (t *trial) usePoolsOf(copies []volume.Stored) {
	for _, want := range t.requests {
		for n, v := range want.App.Volumes {
			at := slices.IndexFunc(copies, func(have volume.Stored) bool { return have.Identity().Is(want.App.Name, want.ReplicaList()[0].Key, v) })
			if at >= 0 {
				want.App.Volumes[n].Pool = copies[at].Pool
			}
		}
	}
}

// layout puts all instances on one bridge, where they have the names of the live ones.
func (t *trial) layout() (network.Layout, error) {
	all := network.Member{App: t.name, Bridge: t.network.Bridge, Names: map[string]string{}, Access: network.Access{Internal: true, Sealed: true}}
	for n, want := range t.requests {
		kind, err := t.Engine.Types.Get(want.App.Type)
		if err != nil {
			return nil, err
		}
		p, err := plan.Of(kind, want, inventory.App{Name: want.App.Name})
		if err != nil {
			return nil, fmt.Errorf("could not plan %s: %w", want.App.Name, err)
		}
		live := t.Wants[n].App.Name
		first := cmp.Or(want.App.Container.Options.Network.Joins, p.Tasks[0].Instance)
		for _, m := range t.Layout {
			for name := range m.Names {
				if m.App == live {
					all.Names[name] = first
				}
			}
		}
		for _, task := range p.Tasks {
			all.Names[live+strings.TrimPrefix(task.Instance, want.App.Name)] = task.Instance
		}
		all.Names[live] = first
	}
	for _, raw := range t.upstreams {
		all.Names[raw.Name] = t.nameOfCopy(raw)
	}
	return network.Layout{all}, nil
}
