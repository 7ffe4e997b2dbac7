package restore

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// serving returns the active instances of an App.
func serving(a inventory.App) []*inventory.Instance {
	var all []*inventory.Instance
	for _, key := range a.Keys() {
		if i := a.Replicas[key].Active; i != nil {
			all = append(all, i)
		}
	}
	return all
}

// Stop stops the instances of an upstream.
func (s *Store) Stop(ctx context.Context, a inventory.App) error {
	for _, i := range slices.Backward(serving(a)) {
		if err := s.Instances.Stop(ctx, i.Name, i.VM); err != nil {
			return fmt.Errorf("could not stop %s: %w", i.Name, err)
		}
	}
	return nil
}

// Start starts instances without a health gate: those of other Apps, and one that was down before its update.
func (s *Store) Start(ctx context.Context, instances []*inventory.Instance) error {
	for _, i := range instances {
		if err := s.Instances.Start(ctx, i.Name); err != nil {
			return fmt.Errorf("could not start %s: %w", i.Name, err)
		}
	}
	return nil
}

// StartApp starts the instances of an upstream that don't run.
func (s *Store) StartApp(ctx context.Context, name string) error {
	now, err := s.readApp(ctx, name)
	if err != nil {
		return err
	}
	return s.Start(ctx, slices.DeleteFunc(serving(now), func(i *inventory.Instance) bool { return i.Running() && !i.RestartsPaused }))
}

// RestoreApps stops upstreams, returns their volumes to a restore point, and starts them.
func (s *Store) RestoreApps(ctx context.Context, names []string, p Point) error {
	for _, name := range names {
		a, err := s.readApp(ctx, name)
		if err == nil && unfinished(a) {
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

// Stopped returns those of the named upstreams that StartApp would change. It leaves out an upstream whose own apply is unfinished.
func (s *Store) Stopped(ctx context.Context, names []string) ([]inventory.App, error) {
	var all []inventory.App
	for _, name := range names {
		a, err := s.readApp(ctx, name)
		if err != nil {
			return nil, err
		}
		down := func(i *inventory.Instance) bool { return !i.Running() || i.RestartsPaused }
		if !unfinished(a) && !a.Halted() && len(a.Unreachable()) == 0 && slices.ContainsFunc(serving(a), down) {
			all = append(all, a)
		}
	}
	return all, nil
}

// unfinished reports whether an App's own apply was interrupted, so that only its next apply can tell which instance has its data.
func unfinished(a inventory.App) bool {
	for _, r := range a.Replicas {
		if r.Active == nil || r.Active.Suspended || r.Candidate != nil || r.Active.Config[inventory.ExchangeKey] != "" {
			return true
		}
	}
	return a.Upgrading()
}
