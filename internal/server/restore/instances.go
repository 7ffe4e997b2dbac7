package restore

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file stops and starts owned upstreams. They are not being updated themselves, but must be stopped while their volumes are snapshotted or
// restored together with those of their owner.

// activeInstances returns the active instance of each replica of an App.
func activeInstances(a inventory.App) []*inventory.Instance {
	var all []*inventory.Instance
	for _, key := range a.Keys() {
		if i := a.Replicas[key].Active; i != nil {
			all = append(all, i)
		}
	}
	return all
}

// Stop stops the active instances of an upstream, in reverse order.
func (s *Store) Stop(ctx context.Context, a inventory.App) error {
	for _, i := range slices.Backward(activeInstances(a)) {
		if err := s.Instances.Stop(ctx, i.Name, i.VM); err != nil {
			return fmt.Errorf("could not stop %s: %w", i.Name, err)
		}
	}
	return nil
}

// Start starts instances without waiting for their health checks. It is meant for the instances of other Apps, and for an instance that was already
// down before its update.
func (s *Store) Start(ctx context.Context, instances []*inventory.Instance) error {
	for _, i := range instances {
		if err := s.Instances.Start(ctx, i.Name); err != nil {
			return fmt.Errorf("could not start %s: %w", i.Name, err)
		}
	}
	return nil
}

// StartApp starts those active instances of an upstream that aren't running, or whose automatic restarts are paused.
func (s *Store) StartApp(ctx context.Context, name string) error {
	now, err := s.readApp(ctx, name)
	if err != nil {
		return err
	}
	return s.Start(ctx, slices.DeleteFunc(activeInstances(now), func(i *inventory.Instance) bool { return !needsStart(i) }))
}

// needsStart reports whether an instance isn't running, or runs with the automatic restarts that the provider has turned off in order to stop it.
func needsStart(i *inventory.Instance) bool {
	return !i.Running() || i.RestartsPaused
}

// RestoreApps stops the named upstreams, restores the volumes of p, and starts the upstreams again.
func (s *Store) RestoreApps(ctx context.Context, names []string, p Point) error {
	for _, name := range names {
		a, err := s.readApp(ctx, name)
		if err == nil && wasInterrupted(a) {
			err = fmt.Errorf("the last apply of App %q was interrupted. Apply it first", name)
		}
		if err == nil {
			err = s.Stop(ctx, a)
		}
		if err != nil {
			return err
		}
	}

	err := s.Restore(ctx, p, p.Volumes)
	for _, name := range names {
		if err == nil {
			err = s.StartApp(ctx, name)
		}
	}
	return err
}

// StoppedUpstreams returns those of the named upstreams that have an instance for StartApp to start. It leaves out upstreams whose own apply was interrupted,
// that have running = false, or that have an instance on an offline node.
func (s *Store) StoppedUpstreams(ctx context.Context, names []string) ([]inventory.App, error) {
	var all []inventory.App
	for _, name := range names {
		a, err := s.readApp(ctx, name)
		if err != nil {
			return nil, err
		}
		if !wasInterrupted(a) && !a.Halted() && len(a.Unreachable()) == 0 && slices.ContainsFunc(activeInstances(a), needsStart) {
			all = append(all, a)
		}
	}
	return all, nil
}

// wasInterrupted reports whether an App's own apply was interrupted. In that case, only the App's next apply can decide which instance has its data.
func wasInterrupted(a inventory.App) bool {
	for _, r := range a.Replicas {
		// A suspended instance was stopped for an update. ExchangeKey marks an instance whose volume is detached for an unfinished restore.
		if r.Active == nil || r.Active.Suspended || r.Candidate != nil || r.Active.Config[inventory.ExchangeKey] != "" {
			return true
		}
	}
	return a.Upgrading() // a major upgrade is unfinished
}
