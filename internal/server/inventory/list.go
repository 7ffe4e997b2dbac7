package inventory

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// List reads an App's instances, but not its endpoints or the cluster's nodes.
func (r Reader) List(ctx context.Context, name string) (App, error) {
	all, err := r.listFor(ctx, name)
	if err != nil {
		return App{Name: name, Replicas: map[string]*Replica{}}, err
	}
	return all.App(name)
}

// Instance reads one instance of an App, or returns nil if it is gone. If the direct request fails, it falls back to listing all instances,
// which is slower but shows whether the instance was deleted or its node is offline.
func (r Reader) Instance(ctx context.Context, owner, name string) (*Instance, error) {
	incus.RecordWait(ctx) // a health check may have taken its time
	if raw, err := r.Incus.GetInstanceFull(ctx, name); err == nil {
		if tags, _, err := app.ParseTags(raw.Config); err == nil && tags.App == owner {
			return r.WithTags(ctx, raw, tags)
		}
	}
	a, err := r.List(ctx, owner)
	if slices.Contains(a.Hidden, name) {
		a, _, err = r.settled(ctx, owner) // an instance also looks unreachable while it is stopping
	}
	if slices.Contains(a.Hidden, name) {
		return nil, ErrOffline
	}
	_, i := a.Find(name)
	return i, err
}

// List holds the instances of all Apps in the project.
type List struct {
	instances []incus.Instance
	server    *incus.Server
}

// ListAll reads the instances of all Apps.
func (r Reader) ListAll(ctx context.Context) (List, error) {
	return r.list(ctx, AllStates)
}

// fewInstances is the maximum number of instances that listFor reads individually. If there are more, it lists all instances with their
// state.
const fewInstances = 4

// listFor lists all instances in the project. r.States selects which of them must include their runtime state.
func (r Reader) listFor(ctx context.Context, name string) (List, error) {
	if r.States == AllStates {
		return r.ListAll(ctx)
	}
	l, err := r.list(ctx, NoStates)
	if err != nil || r.States == NoStates {
		return l, err
	}
	var own []*incus.Instance
	for n, raw := range l.instances {
		if raw.Config[app.KeyApp] == name && raw.Status != incus.StatusStopped {
			own = append(own, &l.instances[n])
		}
	}
	if len(own) > fewInstances {
		return r.ListAll(ctx)
	}
	for _, raw := range own {
		full, err := r.Incus.GetInstanceFull(ctx, raw.Name)
		if err != nil {
			return r.ListAll(ctx) // the instance may be gone, or its node offline
		}
		*raw = *full
	}
	return l, nil
}

func (r Reader) list(ctx context.Context, states States) (l List, err error) {
	project := r.Known
	if states == AllStates || project.Instances == nil {
		if project, err = ReadProject(ctx, r.Incus, states); err != nil {
			return l, err
		}
	}
	l.server, err = r.Incus.GetServer(ctx)
	if err != nil {
		return l, fmt.Errorf("could not read the server information: %w", err)
	}
	l.instances = slices.Clone(project.Instances) // listFor replaces some
	return l, nil
}

// App extracts the named App from the list. It matches instances by name first, because tags are unavailable on offline nodes.
func (l List) App(name string) (App, error) {
	a := App{Name: name, Replicas: map[string]*Replica{}, Taken: map[string]bool{}, Project: Project{Instances: l.instances}}
	prefix := name + "-"
	var instances []*Instance
	for n := range l.instances {
		raw := &l.instances[n]
		a.PortsNearby = a.PortsNearby || raw.Config[app.KeyPorts] != ""
		if raw.Name != name && !strings.HasPrefix(raw.Name, prefix) {
			continue
		}
		if raw.Unreachable() {
			a.Hidden, a.hiddenOn = append(a.Hidden, raw.Name), append(a.hiddenOn, raw.Location)
			continue
		}
		tags, ours, err := app.ParseTags(raw.Config)
		if !ours || tags.App != name {
			a.Taken[raw.Name] = true
			if ours && app.IdentityOf(raw.Config).App == name {
				a.strays = append(a.strays, newInstance(raw, tags, l.server))
			}
			continue
		}
		if err != nil {
			return a, err
		}
		if a.Network == "" {
			a.Network = ManagedNetwork(raw.ExpandedDevices)
		}
		instances = append(instances, newInstance(raw, tags, l.server))
	}
	l.readCommitState(&a, instances)
	a.Journal = l.journalOf(name)
	a.groupByReplica(instances)
	return a, nil
}

// WithTags converts an Incus instance to an Instance, using the given tags instead of those in raw.
func (r Reader) WithTags(ctx context.Context, raw *incus.Instance, tags app.Tags) (*Instance, error) {
	server, err := r.Incus.GetServer(ctx)
	if err != nil {
		return nil, fmt.Errorf("could not read the server information: %w", err)
	}
	return newInstance(raw, tags, server), nil
}
