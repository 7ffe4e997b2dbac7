package links

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/link/binary"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file defines the App that runs a link, and creates and deletes such Apps through the rollout engine. A Placement is the link of one bridge on one
// node. Bridge.Link holds the settings that all links of the bridge share, and its map Nodes has each node's end of the tunnel, if there is a tunnel.

// buildVariable is an environment variable that holds the digest of the link program, so that a new build replaces the link. Nothing else would trigger
// a replacement: the program file is marked Secret, which keeps it out of the engine's hashes, and the tag app.KeyLinkBuild is updated in place.
const buildVariable = "HOMELABOPS_LINK_BUILD"

// settingsJSON returns the link.Settings that the link reads from its environment at startup.
func (p *Placement) settingsJSON() string {
	shared := p.Bridge.Link
	settings := link.Settings{Address: netip.PrefixFrom(shared.Address, p.Bridge.Gateway.Bits()), Gateway: p.Bridge.Gateway.Addr()}
	if tunnelEnd, hasTunnel := shared.Nodes[p.Node.Name]; hasTunnel {
		settings.Tunnel = &link.Tunnel{Own: tunnelEnd.LinkAddress, Port: shared.Port, Plain: shared.IsUnencrypted}
		settings.Learns = shared.LearnsHosts // the link finds out the instances' DNS names itself, instead of getting a list
	}
	text, _ := json.Marshal(settings) // can't fail for addresses
	return string(text)
}

// devices returns the link's network device and, if the link has a tunnel, the TUN device and the UDP port forward for it.
func (p *Placement) devices() map[string]map[string]string {
	shared := p.Bridge.Link
	all := map[string]map[string]string{"eth0": {"type": "nic", "name": "eth0", "network": p.Bridge.Name, "ipv4.address": shared.Address.String()}}
	if shared.MAC != "" {
		all["eth0"]["hwaddr"] = shared.MAC
	}
	if tunnelEnd, hasTunnel := shared.Nodes[p.Node.Name]; hasTunnel {
		// Set the mode explicitly, because on a node without udev, /dev/net/tun may be accessible only to root.
		all["tun"] = map[string]string{"type": "unix-char", "path": "/dev/net/tun", "mode": "0666"}
		all["tunnel"] = map[string]string{
			"type": "proxy", "nat": "true",
			"listen":  "udp:" + netip.AddrPortFrom(tunnelEnd.Endpoint, shared.Port).String(),
			"connect": "udp:" + netip.AddrPortFrom(shared.Address, shared.Port).String(),
		}
	}
	return all
}

// isCurrent reports whether the link runs with the right settings and with this provider's build of the link program. If the provider has no build for
// the node's architecture, any build is accepted.
func (p *Placement) isCurrent() bool {
	program, err := binary.For(p.Node.Architecture)
	return p.RunsAsWanted() && (err != nil || p.Instances[0].Config[app.KeyLinkBuild] == program.Digest)
}

// RunsAsWanted reports whether the link runs with the right settings, regardless of its build.
func (p *Placement) RunsAsWanted() bool {
	if len(p.Instances) != 1 {
		return false
	}
	raw := p.Instances[0]
	hasSettings := raw.Config["environment."+link.Variable] == p.settingsJSON() && maps.Equal(raw.Devices["tunnel"], p.devices()["tunnel"])
	keepsRunning := raw.Running() && raw.Config[app.KeyRestartsOff] == "" // an interrupted destroy may have paused its automatic restarts
	return keepsRunning && raw.Name == p.Name() && raw.Config[app.KeyPhase] == string(app.Active) && hasSettings
}

// request returns the rollout request for the link's App. template provides the root disk that the owner's services use, and the resource limits that
// the project requires. The error means that the provider has no link program for the node's architecture.
func (p *Placement) request(owner Owner, template toolbox.Host) (plan.Request, error) {
	program, err := binary.For(p.Node.Architecture)
	a := renderer.App{AppSpec: renderer.AppSpec{
		Name: p.Name(), Type: generic.Stateless{}.Type().Name, Image: plan.NoImage, Replicas: 1, StableName: true,
		Description: owner.description(), Profiles: []string{}, Network: p.Bridge.Name, StoragePool: template.Root()["pool"], Devices: p.devices(),
		Environment: map[string]string{link.Variable: p.settingsJSON(), buildVariable: program.Digest},
		Files:       []renderer.File{{Path: link.Program, Content: program.Content, Mode: 0o755, Secret: true}},
		Health:      &renderer.Health{Exec: &renderer.ExecProbe{Command: []string{link.Program, link.ReadStatus}}},
		Limits:      map[string]string{},
		Config: map[string]string{
			app.KeyLinkOf: owner.Tag, app.KeyLink: p.Bridge.Name, app.KeyLinkBuild: program.Digest,
			inventory.BootKey: "true", inventory.StopPriorityKey: "-1", // stop last, because the services need the link until they have stopped
		},
	}}
	for key, value := range template.Config {
		if app.IsLimit(key) {
			a.Limits[key] = value
		}
	}

	want := plan.DesiredState{
		App: a, Replicas: app.Replicas{Count: 1}, OnFailure: plan.Undo, OfflineNodes: plan.FailOffline,
		Rollout: plan.Policy{HealthyDeadline: time.Minute, AllowDowntime: true}, Health: plan.HealthChecks{Interval: time.Second, Timeout: time.Minute},
	}
	if p.Clustered {
		want.Node = p.Node.Name
		want.App.Config["cluster.evacuate"] = "stop"
	}

	hasActiveInstance := slices.ContainsFunc(p.Instances, func(raw incus.Instance) bool { return raw.Config[app.KeyPhase] == string(app.Active) })
	return plan.Request{DesiredState: want, Prior: plan.Prior{New: !hasActiveInstance}}, err
}

// withoutLocking returns a copy of the engine that takes no locks. The Apps of links are already covered by the lock of their owner.
func withoutLocking(e *rollout.Engine) *rollout.Engine {
	unlocked := *e
	unlocked.Leases = nil
	return &unlocked
}

// start creates or replaces a link unless it is current, and then reads the public key of its tunnel. A new link takes its storage pool and its limits
// from the owner's Apps, in the same way as the provider's temporary toolbox containers do.
func (l *Set) start(ctx context.Context, p *Placement, ownerApps []plan.Request) error {
	if !p.isCurrent() {
		template, err := l.Engine.ToolboxHostFor(ctx, ownerApps)
		if err != nil {
			return err
		}
		want, err := p.request(l.Owner, template)
		if err != nil {
			return err
		}
		if _, err := withoutLocking(l.Engine).Apply(ctx, want); err != nil {
			return CauseOf(err)
		}
	}

	status, err := l.runCommand(ctx, p, link.ReadStatus, nil)
	p.publicKey = status.Key
	return err
}

// Delete deletes the Apps that the given link instances belong to.
func Delete(ctx context.Context, e *rollout.Engine, links []incus.Instance) error {
	var calls errgroup.Group
	calls.SetLimit(maxConcurrentLinks)
	names := map[string]bool{}
	for _, raw := range links {
		names[raw.Config[app.KeyApp]] = true
	}
	for name := range names {
		calls.Go(func() error {
			if _, err := withoutLocking(e).Destroy(ctx, name, inventory.App{}); err != nil {
				return fmt.Errorf("link %s: %w", name, CauseOf(err))
			}
			return nil
		})
	}
	return calls.Wait()
}

// CauseOf reduces a rollout.Failure to the failed operation and its cause. The rest of the message describes the link's App, which is an implementation
// detail that the user doesn't know about.
func CauseOf(err error) error {
	if f := (*rollout.Failure)(nil); errors.As(err, &f) {
		return fmt.Errorf("could not %s: %w", f.Doing, f.Cause)
	}
	return err
}
