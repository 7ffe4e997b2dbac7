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

// This file has the App of a link.

// buildVariable makes the engine replace a link of another build. It doesn't hash the program, and it changes tags in place.
const buildVariable = "HOMELABOPS_LINK_BUILD"

func (s *Placement) settings() string {
	shared := s.Bridge.Link
	settings := link.Settings{Address: netip.PrefixFrom(shared.Address, s.Bridge.Gateway.Bits()), Gateway: s.Bridge.Gateway.Addr()}
	if own, has := shared.Nodes[s.Node.Name]; has {
		settings.Tunnel = &link.Tunnel{Own: own.Own, Port: shared.Port, Plain: shared.Plain}
		settings.Learns = shared.Learns
	}
	text, _ := json.Marshal(settings) // can't fail for addresses
	return string(text)
}

func (s *Placement) devices() map[string]map[string]string {
	shared := s.Bridge.Link
	all := map[string]map[string]string{"eth0": {"type": "nic", "name": "eth0", "network": s.Bridge.Name, "ipv4.address": shared.Address.String()}}
	if shared.MAC != "" {
		all["eth0"]["hwaddr"] = shared.MAC
	}
	if own, has := shared.Nodes[s.Node.Name]; has {
		all["tun"] = map[string]string{"type": "unix-char", "path": "/dev/net/tun", "mode": "0666"} // without udev, that of the node may be private
		all["tunnel"] = map[string]string{
			"type": "proxy", "nat": "true",
			"listen":  "udp:" + netip.AddrPortFrom(own.Endpoint, shared.Port).String(),
			"connect": "udp:" + netip.AddrPortFrom(shared.Address, shared.Port).String(),
		}
	}
	return all
}

// isCurrent reports whether the link runs as this provider would create it.
func (s *Placement) isCurrent() bool {
	program, err := binary.For(s.Node.Architecture)
	return s.Fits() && (err != nil || s.Instances[0].Config[app.KeyLinkBuild] == program.Digest) // after an error, this provider has no other
}

// Fits reports whether the link runs with the right settings, whatever its build.
func (s *Placement) Fits() bool {
	if len(s.Instances) != 1 {
		return false
	}
	raw := s.Instances[0]
	hasSettings := raw.Config["environment."+link.Variable] == s.settings() && maps.Equal(raw.Devices["tunnel"], s.devices()["tunnel"])
	keepsRunning := raw.Running() && raw.Config[app.KeyPaused] == "" // an interrupted destroy may have turned its restarts off
	return keepsRunning && raw.Name == s.Name() && raw.Config[app.KeyPhase] == string(app.Active) && hasSettings
}

// request returns the App of a link. like has the root disk of the services, and the limits that the project requires.
func (s *Placement) request(owner Owner, like toolbox.Host) (plan.Request, error) {
	program, err := binary.For(s.Node.Architecture)
	a := renderer.App{AppSpec: renderer.AppSpec{
		Name: s.Name(), Type: generic.Stateless{}.Type().Name, Image: plan.NoImage, Replicas: 1, StableName: true,
		Description: owner.description(), Profiles: []string{}, Network: s.Bridge.Name, StoragePool: like.Root()["pool"], Devices: s.devices(),
		Environment: map[string]string{link.Variable: s.settings(), buildVariable: program.Digest},
		Files:       []renderer.File{{Path: link.Program, Content: program.Content, Mode: 0o755, Secret: true}},
		Health:      &renderer.Health{Exec: &renderer.ExecProbe{Command: []string{link.Program, link.ReadStatus}}},
		Limits:      map[string]string{},
		Config: map[string]string{
			app.KeyLinkOf: owner.Tag, app.KeyLink: s.Bridge.Name, app.KeyLinkBuild: program.Digest,
			inventory.BootKey: "true", inventory.StopPriorityKey: "-1", // services need it until they have stopped
		},
	}}
	for key, value := range like.Config {
		if app.IsLimit(key) {
			a.Limits[key] = value
		}
	}
	want := plan.DesiredState{
		App: a, Replicas: app.Replicas{Count: 1}, OnFailure: plan.Undo, OfflineNodes: plan.FailOffline,
		Rollout: plan.Policy{HealthyDeadline: time.Minute, AllowDowntime: true}, Health: plan.HealthChecks{Interval: time.Second, Timeout: time.Minute},
	}
	if s.Clustered {
		want.Node = s.Node.Name
		want.App.Config["cluster.evacuate"] = "stop"
	}
	served := slices.ContainsFunc(s.Instances, func(raw incus.Instance) bool { return raw.Config[app.KeyPhase] == string(app.Active) })
	return plan.Request{DesiredState: want, Prior: plan.Prior{New: !served}}, err
}

// withoutLeases returns the engine for the Apps of links. The lock of their owner covers them.
func withoutLeases(e *rollout.Engine) *rollout.Engine {
	own := *e
	own.Leases = nil
	return &own
}

// start makes a link run, and asks for its key.
func (l *Set) start(ctx context.Context, s *Placement, beside []plan.Request) error {
	if !s.isCurrent() {
		like, err := l.Engine.HostLike(ctx, beside)
		if err != nil {
			return err
		}
		want, err := s.request(l.Owner, like)
		if err != nil {
			return err
		}
		if _, err := withoutLeases(l.Engine).Apply(ctx, want); err != nil {
			return CauseOf(err)
		}
	}
	status, err := l.run(ctx, s, link.ReadStatus, nil)
	s.key = status.Key
	return err
}

// Delete deletes the Apps of some links.
func Delete(ctx context.Context, e *rollout.Engine, links []incus.Instance) error {
	var calls errgroup.Group
	calls.SetLimit(linksAtOnce)
	names := map[string]bool{}
	for _, raw := range links {
		names[raw.Config[app.KeyApp]] = true
	}
	for name := range names {
		calls.Go(func() error {
			if _, err := withoutLeases(e).Destroy(ctx, name, inventory.App{}); err != nil {
				return fmt.Errorf("link %s: %w", name, CauseOf(err))
			}
			return nil
		})
	}
	return calls.Wait()
}

// CauseOf leaves out what a failure says about the App of a link, which the user doesn't know.
func CauseOf(err error) error {
	if f := (*rollout.Failure)(nil); errors.As(err, &f) {
		return fmt.Errorf("could not %s: %w", f.Doing, f.Cause)
	}
	return err
}
