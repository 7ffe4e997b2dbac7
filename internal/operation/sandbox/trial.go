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

// This file derives the configuration of a sandbox from that of the live Apps: it renames the Apps, puts them on the sandbox's network, and replaces
// their volumes and devices.

// trial holds the state of one run or check of a Sandbox.
type trial struct {
	Sandbox
	name              string // the sandbox's name, which replaces the name of the stack or App
	network           network.Network
	project           inventory.Project
	live              restore.Live // the live instances and volumes
	node              string       // empty on a standalone server
	rootPool          string
	allowsRawLXC      bool              // the project is not restricted, so it allows low-level settings such as raw.lxc
	mayLackMemory     bool              // the server may not have enough memory for the sandbox
	commonConfig      map[string]string // Incus settings for all instances in the sandbox
	sandboxNames      map[string]string // maps the live name of the stack and of each App to its name in the sandbox
	upstreamInstances []incus.Instance  // the instances of other Apps to copy, because the Apps in Wants depend on them
	sandboxRequests   []plan.Request    // the request in the sandbox for each element of Wants
	missingFeatures   []string          // what the live instances have and the sandbox doesn't, as text for the user
	unsealableApps    []string          // the Apps whose settings could break the isolation
}

// prepareTrial reads the state of the server, and builds the requests for the sandbox. It leaves out jobs, stopped services and Apps without
// replicas, and changes nothing on the server.
func (s Sandbox) prepareTrial(ctx context.Context) (t *trial, err error) {
	e, owner := s.Engine, rollout.OwnerOf(s.Wants)
	var stopped []string
	for _, want := range s.Wants {
		if want.Stopped {
			stopped = append(stopped, "the stopped service "+want.App.Config[app.KeyService])
		}
	}
	s.Wants = slices.DeleteFunc(slices.Clone(s.Wants), func(want plan.Request) bool {
		return len(want.ReplicaList()) == 0 || want.Stopped || want.App.Container.Options.Job != nil
	})
	if len(s.Wants) == 0 {
		return nil, inventory.Refusal("a sandbox would have nothing to start. Remove rehearse and drill_every").Err
	}

	t = &trial{Sandbox: s, name: temporary.SandboxName(owner), network: temporary.SandboxNetwork(e.Incus.Project(), owner), missingFeatures: stopped}
	t.sandboxNames = map[string]string{owner: t.name}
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
		t.sandboxNames[want.App.Name] = t.name + strings.TrimPrefix(want.App.Name, owner)
	}
	if s.Wants[0].App.IsService() { // a service that the update removes is not in the sandbox
		t.live.Volumes = slices.DeleteFunc(t.live.Volumes, func(v volume.Stored) bool { return t.sandboxNames[v.Identity().Owner()] == "" })
	}
	t.chooseUpstreams()

	for n, want := range s.Wants {
		// host has the App's configuration and devices, including those from its profiles.
		host, err := e.ToolboxHostFor(ctx, s.Wants[n:n+1])
		if err != nil && host.Root() == nil { // only the root disk is needed here; the rollout reports other problems
			return nil, err
		}
		t.rootPool = host.Root()["pool"]
		t.sandboxRequests = append(t.sandboxRequests, t.request(want, host))
	}
	return t, nil
}

// readServer checks that the project supports a sandbox, and chooses the sandbox's node and the settings of its instances.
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

	t.commonConfig = map[string]string{inventory.BootKey: inventory.NoBoot, "security.protection.delete": "false"}
	t.allowsRawLXC = !app.IsTrue(project.Config["restricted"])
	if t.allowsRawLXC && server.HasExtension("instance_limits_oom") {
		t.commonConfig["limits.memory.oom_priority"] = "1000" // if the memory runs out, the kernel kills the sandbox first
	}

	// Each node has its own bridge, so the whole sandbox must run on one node. Prefer the node of the live group, then the configured node.
	if server.Environment.ServerClustered {
		t.node = cmp.Or(append(t.live.Nodes(), t.Wants[0].Node, server.Environment.ServerName)...)
		if first := t.Wants[0]; first.App.Alone { // the sandbox runs only the first member of a clustered App
			t.node = cmp.Or(first.ReplicaList()[0].Node, t.node)
		}
	}
	return nil
}

// request converts the request for a live App into the request that creates its copy in the sandbox. host holds the App's configuration and devices,
// including those from its profiles.
func (t *trial) request(want plan.Request, host toolbox.Host) plan.Request {
	live := want.App
	sandboxed := plan.Request{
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
		sandboxed.Replicas, sandboxed.Nodes = app.Replicas{Count: 1}, nil
	}

	sandboxed.Watch.Timing = want.Watch.Timing
	sandboxed.Start.IsSandboxed = true
	// The copy has no published ports and no backends, so take from the live request whether the App is a proxy, and which ports it names.
	sandboxed.Page.Proxy = want.Proxy()
	sandboxed.Page.Named = want.ConfiguredPorts()
	// The page check compares the App's web pages with the live App's. No reverse proxy has a host name for the sandbox, so use the live host name.
	for _, p := range want.Start.Pages {
		sandboxed.Page.Host = cmp.Or(sandboxed.Page.Host, p.Host)
	}

	sandboxed.SharesSafely = want.SharesSafely
	sandboxed.Rollout.Rehearse = false
	// An update keeps watching a new instance for SettleTime after its promotion. The sandbox's Apps are created, not updated, and a creation skips that
	// step. To watch them for as long, add SettleTime to the health gate.
	sandboxed.Rollout.MinHealthyTime += sandboxed.Rollout.SettleTime
	sandboxed.Rollout.HealthyDeadline += sandboxed.Rollout.SettleTime

	a := &sandboxed.App
	a.Name = t.sandboxNames[live.Name]
	a.Alone = live.Alone
	a.Owner = t.sandboxNames[live.Owner]
	a.Network = t.network.Name()
	a.Config = map[string]string{}
	maps.Copy(a.Config, live.Config)
	maps.Copy(a.Config, t.commonConfig)
	if a.IsService() {
		a.Config[app.KeyStack] = a.Owner
	}
	if want.Replicas.Single() && !a.VM {
		t.keepHostName(a.Config, host.Config, live.Name)
	}

	// Drop the /etc/hosts entries for the names of services. If the stack's network spans several nodes, such entries have the live services' addresses.
	a.Container.Hosts = slices.DeleteFunc(slices.Clone(a.Container.Hosts), func(h renderer.Host) bool {
		return !strings.HasPrefix(h.Address, "127.") && slices.ContainsFunc(t.Layout, func(m network.Member) bool { return m.Names[h.Name] != "" })
	})

	t.mount(live, a, host)
	t.replaceShares(a)
	t.sealShares(&a.Container.Options)
	if a.Container.Options.Docker.Server != "" {
		a.Container.Options.Docker = launcher.Docker{}
		t.recordMissing("Docker's socket")
	}
	// A service with network_mode: service:NAME joins the network namespace of another instance, and has no interface of its own.
	if shared := &a.Container.Options.Network; shared.JoinedInstance != "" {
		shared.JoinedInstance = cmp.Or(t.sandboxNames[shared.JoinedInstance], t.name) // never join the network namespace of a live instance
		a.Devices["eth0"] = map[string]string{"type": "none"}
	}

	t.renameUpstreams(want, &sandboxed)
	return sandboxed
}

// mount sets the volumes and devices of a, the sandbox's copy of the App live. Managed volumes become volumes of the sandbox, and all other devices go
// through seal, which removes them or makes them read-only.
func (t *trial) mount(live renderer.App, a *renderer.App, host toolbox.Host) {
	a.Devices = map[string]map[string]string{}
	a.HostPaths = map[string]renderer.HostPath{}
	a.Volumes = nil
	maps.Copy(a.Devices, live.Devices)

	for _, v := range live.Volumes {
		// Mount a volume that the provider doesn't manage as a plain device, so that the rollout takes no snapshot of it. seal makes it read-only below.
		if v.Existing != "" {
			pool := cmp.Or(v.Pool, host.Root()["pool"])
			host.Devices[v.Name] = map[string]string{"type": "disk", "pool": pool, "source": v.Source(v.Existing), "path": v.Path}
			continue
		}
		if v.Common != nil { // a volume of the stack: give it to the sandbox, and don't let it adopt files or folders from elsewhere
			v.Common = new(*v.Common)
			v.Common.Owner, v.Common.Adopts = a.Owner, ""
			v.Common.Folder = ""
		}
		a.Volumes = append(a.Volumes, v)
		delete(host.Devices, v.Name)
	}

	maps.Copy(a.Devices, t.seal(live.Name, host.Config, host.Devices))
	for name := range live.HostPaths {
		if a.Devices[name]["type"] != "none" && a.Devices[name]["pool"] == "" { // seal has neither removed the path nor replaced it with a volume
			a.HostPaths[name] = renderer.ExistingPath // don't create the path if it is missing
		}
	}
}

// replaceShares mounts a device instead of each network share that is part of the backup, if ReplaceHostPath has one, such as a folder that a drill has
// restored. The other shares stay.
func (t *trial) replaceShares(a *renderer.App) {
	var live []launcher.Share
	for _, share := range a.Container.Options.Shares {
		var device map[string]string
		if slices.Contains(t.BackedUpShares, share.String()) {
			device = t.ReplaceHostPath(map[string]string{"source": share.String(), "path": share.Path, "readonly": strconv.FormatBool(share.ReadOnly)})
		}
		if device == nil {
			live = append(live, share)
			continue
		}

		a.Devices["for-"+renderer.Tmpfs{Path: share.Path}.DeviceName()] = device
		// A share is mounted on top of a tmpfs. Remove that tmpfs, because the device now takes its path.
		a.Tmpfs = slices.DeleteFunc(slices.Clone(a.Tmpfs), func(tmpfs renderer.Tmpfs) bool { return tmpfs.Path == share.Path })
	}
	a.Container.Options.Shares = live
}

// usePoolsOf points the requests to the storage pools that hold the copied volumes. These differ from the configured pools if the update moves a volume
// to another pool.
func (t *trial) usePoolsOf(copies []volume.Stored) {
	for _, want := range t.sandboxRequests {
		for n, v := range want.App.Volumes {
			at := slices.IndexFunc(copies, func(have volume.Stored) bool { return have.Identity().Is(want.App.Name, want.ReplicaList()[0].Key, v) })
			if at >= 0 {
				want.App.Volumes[n].Pool = copies[at].Pool
			}
		}
	}
}

// layout returns the sandbox's network layout: a single isolated bridge, on which the DNS names of the live instances resolve to their copies.
func (t *trial) layout() (network.Layout, error) {
	all := network.Member{App: t.name, Bridge: t.network.Bridge, Names: map[string]string{}, Access: network.Access{Internal: true, Sealed: true}}
	for n, want := range t.sandboxRequests {
		kind, err := t.Engine.Types.Get(want.App.Type)
		if err != nil {
			return nil, err
		}
		// Plan the App's creation, only to learn the names of its instances.
		p, err := plan.Of(kind, want, inventory.App{Name: want.App.Name})
		if err != nil {
			return nil, fmt.Errorf("could not plan %s: %w", want.App.Name, err)
		}

		live := t.Wants[n].App.Name
		// The App's names resolve to its first instance, or to the instance whose network namespace it joins.
		first := cmp.Or(want.App.Container.Options.Network.JoinedInstance, p.Tasks[0].Instance)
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

	for _, raw := range t.upstreamInstances {
		all.Names[raw.Name] = t.nameOfCopy(raw)
	}
	return network.Layout{all}, nil
}
