// Package sandbox has the engine start a group of Apps under other names, on copies of their data, where nothing gets out.
//
// All that belongs to a sandbox has a name that begins with its own. Its ACL is created first and deleted last, so one request finds what a
// killed apply has left. The lock of the group's owner covers it all.
package sandbox

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// Sandbox is the sandbox of a group.
type Sandbox struct {
	Engine *rollout.Engine
	Wants  []plan.Request
	Layout network.Layout // has the names under which the Apps find each other; empty for a single App
}

// Name returns the name of an owner's sandbox. No user would choose it.
func Name(owner string) string { return fmt.Sprintf("sandbox-%.4x", sha256.Sum256([]byte(owner))) }

func networkOf(e *rollout.Engine, owner string) network.Network {
	return network.Network{Project: cmp.Or(e.Incus.Project(), "default"), Owner: Name(owner), Bridge: network.Bridge{Generation: 1}}
}

// Fill creates the volumes of a sandbox. names has the name in the sandbox for the owner and for each App; see volume.Identity.For.
type Fill func(ctx context.Context, live restore.Live, names map[string]string) error

// ErrUnhealthy means that the software has failed in the sandbox, and not the sandbox itself.
var ErrUnhealthy = errors.New("unhealthy in the sandbox")

// Run creates the sandbox, waits for all health gates, and deletes it. It says how long each App took to become healthy. The caller must have the
// owner's lock.
func (s Sandbox) Run(ctx context.Context, fill Fill) (startups string, failure *rollout.Failure) {
	owner := rollout.OwnerOf(s.Wants)
	t, err := s.read(ctx)
	if err == nil {
		err = cmp.Or(inventory.Errors(t.problems(ctx)), removeLeft(ctx, s.Engine, owner))
	}
	if err != nil {
		return "", &rollout.Failure{Kind: err, App: owner, Cause: err}
	}
	results, err := t.start(ctx, fill)
	left := remove(ctx, s.Engine, owner)
	if err = cmp.Or(err, left); err == nil {
		return t.startups(results), nil
	}
	failure = &rollout.Failure{Kind: err, App: owner, Cause: retry.ExplainCancel(err)}
	if f := (*rollout.Failure)(nil); errors.As(err, &f) {
		failure.Instance = f.Instance
		failure.Checks = f.Checks
		failure.Output = f.Output
		failure.Cause = fmt.Errorf("could not %s: %w", f.Doing, f.Cause)
		failure.Kind = failure.Cause
	}
	if ctx.Err() == nil && (errors.Is(err, rollout.ErrGate) || errors.Is(err, rollout.ErrSettle) || errors.Is(err, health.ErrExited)) {
		failure.Kind = ErrUnhealthy
		failure.Advice = "The sandbox lacks " + strings.Join(append([]string{"the internet, your network, other stacks and Apps"}, t.lacks...), ", ") + "."
		if t.cramped { // it says nothing about the software
			failure.Cause = errors.New(failure.Cause.Error())
			failure.Kind, failure.Advice = failure.Cause, "The server may lack the memory for a second copy. Free some, and apply again."
		}
	}
	if left != nil {
		failure.Now = []string{fmt.Sprintf("The sandbox %s could not be deleted: %s. The next apply or destroy deletes it.", t.name, left)}
	}
	return "", failure
}

func (t *trial) start(ctx context.Context, fill Fill) ([]rollout.Result, error) {
	e := *t.Engine
	e.Leases = nil
	e.Instances().Log(ctx, "create the sandbox "+t.name, nil)
	layout, err := t.layout()
	if err == nil {
		err = retry.WhileTemporary(ctx, e.Clock, func() error { return t.network.Connect(ctx, e.Incus, e.LockNetworks, layout, true) })
	}
	if err == nil {
		err = fill(ctx, t.live, t.names)
	}
	if err != nil {
		return nil, err
	}
	volumes, err := e.Volumes(nil).Where(ctx, t.project.Pools(), func(v volume.Stored) bool { return strings.HasPrefix(v.Name, t.name) })
	if err == nil {
		err = t.copyUpstreams(ctx, volumes)
	}
	if err != nil {
		return nil, err
	}
	t.usePoolsOf(volumes)
	return e.ApplyGroup(ctx, t.requests)
}

func (t *trial) startups(results []rollout.Result) string {
	var all []string
	for n, result := range results {
		if instances := result.App.Instances(); len(instances) > 0 {
			all = append(all, fmt.Sprintf("%s after %s s", t.Wants[n].App.Name, cmp.Or(instances[0].Config[app.KeyStartup], "0")))
		}
	}
	return strings.Join(all, ", ")
}

// Exists reports whether an owner has a sandbox, or the remains of one.
func Exists(ctx context.Context, e *rollout.Engine, owner string) bool {
	_, _, err := e.Incus.GetNetworkACL(ctx, networkOf(e, owner).Name())
	return err == nil
}

// Sweep deletes the sandbox that a killed apply has left. It takes the owner's lock.
func Sweep(ctx context.Context, e *rollout.Engine, owner string) error {
	if !Exists(ctx, e, owner) {
		return nil
	}
	e, ctx, release, err := e.LockOwner(ctx, owner)
	if err != nil {
		return err
	}
	defer release(true)
	if err := removeLeft(ctx, e, owner); err != nil {
		return &rollout.Failure{Kind: err, App: owner, Doing: "delete the sandbox of an earlier apply", Cause: err, Now: []string{"Nothing was changed."}}
	}
	return nil
}

// removeLeft is remove after a kill, which may also have left the pause and the snapshots of a rehearsal.
func removeLeft(ctx context.Context, e *rollout.Engine, owner string) error {
	if !Exists(ctx, e, owner) {
		return nil
	}
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	for _, raw := range project.OfGroup(owner) {
		if raw.Status == incus.StatusFrozen {
			err = errors.Join(err, e.Instances().Thaw(ctx, []string{raw.Name}))
		}
	}
	if err != nil {
		return err
	}
	managed, err := e.Volumes(nil).Where(ctx, project.Pools(), func(v volume.Stored) bool { return v.Identity().Holder() != "" })
	if err == nil { // on an offline node this fails, and the next pruning deletes them
		_ = e.Points().DeleteMoment(ctx, restore.Moment{Live: restore.Live{Volumes: managed}, Purpose: Name(owner)})
	}
	return remove(ctx, e, owner)
}

func remove(ctx context.Context, e *rollout.Engine, owner string) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	name := Name(owner)
	e.Instances().Log(ctx, "delete the sandbox "+name, nil)
	return retry.WhileTemporary(ctx, e.Clock, func() error {
		project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
		for _, raw := range project.Where(func(raw incus.Instance) bool { return strings.HasPrefix(raw.Name, name) }) {
			err = errors.Join(err, e.Instances().Discard(ctx, raw.Name))
		}
		if err = errors.Join(err, toolbox.Remove(ctx, e.Instances(), name)); err != nil {
			return err
		}
		volumes := e.Volumes(project.Pools())
		err = volumes.DiscardWhere(ctx, func(v volume.Stored) bool { return strings.HasPrefix(v.Name, name) })
		if err = errors.Join(err, volumes.DeletePartials(ctx, name)); err != nil {
			return err
		}
		return networkOf(e, owner).Connect(ctx, e.Incus, e.LockNetworks, nil, true)
	})
}
