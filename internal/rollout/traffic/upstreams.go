package traffic

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// An App can use other Apps as upstreams. An apply that changes an upstream's replicas also updates the instances of dependent Apps. It
// needs only their tags to do so: app.KeyUpstreams lists the replicas in use, and app.KeyBinding holds the settings for rendering their
// files.

// Instances is the part of Incus's API for the tags of instances.
type Instances interface {
	GetInstance(ctx context.Context, name string) (*incus.Instance, string, error)
	PatchInstance(ctx context.Context, name string, patch incus.InstancePatch, etag string) error
}

// Types finds the renderer of an App type.
type Types interface {
	Get(name string) (renderer.Renderer, error)
}

// Upstreams updates instances when the replicas of their upstreams change.
type Upstreams struct {
	Incus   Instances
	Reader  inventory.Reader
	Clock   retry.Clock
	Log     func(ctx context.Context, message string, fields map[string]any)
	Types   Types
	Look    renderer.Prober
	Machine renderer.Machine
	Process *Process
	Locks   Locks // for the endpoints of a Router
}

// snapshot describes several Apps as they are on the server at one moment.
type snapshot struct {
	apps    map[string]inventory.App
	hidden  map[string]bool // instances on offline nodes
	members map[string]bool // copy of Process.members
}

// read takes a snapshot of the named Apps, listing the server's instances only once.
func (u *Upstreams) read(ctx context.Context, names []string) (snapshot, error) {
	s := snapshot{apps: map[string]inventory.App{}, hidden: map[string]bool{}, members: u.Process.currentOverrides()}
	if len(names) == 0 {
		return s, nil
	}
	all, err := u.Reader.ListAll(ctx)
	if err != nil {
		return s, err
	}
	for _, name := range names {
		a, err := all.App(name)
		if err != nil {
			return s, err
		}
		s.apps[name] = a
		for _, hidden := range a.Hidden {
			s.hidden[hidden] = true
		}
	}
	return s, nil
}

// Current reads the current replicas of an App's upstreams.
func (u *Upstreams) Current(ctx context.Context, a renderer.App) (inventory.Upstreams, error) {
	seen, err := u.read(ctx, a.Named())
	return seen.upstreams(a, nil), err
}

// upstreams returns the current replicas of an App's upstreams. It keeps replicas on offline nodes, because they may still be reachable.
func (s snapshot) upstreams(a renderer.App, before inventory.Upstreams) inventory.Upstreams {
	all := inventory.Upstreams{}
	for name, u := range a.Upstreams {
		was := before[name]
		if was.App != u.App {
			was = renderer.Upstream{}
		}
		all[name] = s.upstream(u.App, was)
	}
	return all
}

func (s snapshot) upstream(name string, was renderer.Upstream) renderer.Upstream {
	u := renderer.Upstream{App: name, Type: was.Type}
	before := map[string]string{}
	for _, r := range was.Replicas {
		before[r.Instance] = r.Address
		if member, known := s.members[r.Instance]; s.hidden[r.Instance] && (member || !known) {
			u.Replicas = append(u.Replicas, r)
		}
	}
	for key, r := range s.apps[name].Replicas {
		for _, i := range r.Instances() {
			member, known := s.members[i.Name]
			if !known {
				member = i == r.Active
			}
			if address := cmp.Or(i.IPv4, i.IPv6, before[i.Name]); member && i.Running() && address != "" {
				u.Type = i.Tags.Type
				u.Replicas = append(u.Replicas, renderer.UpstreamReplica{Replica: key, Instance: i.Name, Address: address})
			}
		}
	}
	slices.SortFunc(u.Replicas, func(a, b renderer.UpstreamReplica) int {
		return cmp.Or(app.CompareKeys(a.Replica, b.Replica), cmp.Compare(len(a.Instance), len(b.Instance)), strings.Compare(a.Instance, b.Instance))
	})
	return u
}

// dependent describes an instance that uses upstreams. The data comes from its tags.
type dependent struct {
	app         renderer.App // only the settings that the tags contain
	binding     string       // value of app.KeyBinding, from which the instance's files are rendered
	was         inventory.Upstreams
	interrupted bool // whether a run was interrupted while it configured the instance
}

// dependentOf reads the tags of an instance that uses upstreams, and finds its App type.
func (u *Upstreams) dependentOf(config map[string]string, tags app.Tags) (dependent, renderer.Renderer, error) {
	r, err := u.Types.Get(tags.Type)
	if err != nil {
		return dependent{}, nil, err
	}
	d := dependent{binding: config[app.KeyBinding]}
	_, d.interrupted = config[app.KeyLoading]
	if d.was, err = inventory.UpstreamsOf(config); err != nil {
		d.was, d.interrupted = nil, true // the tag was edited by hand: reconfigure the instance from app.KeyBinding
	}
	if d.app, err = renderer.ParseBinding(r.Type(), d.binding); err != nil {
		return d, r, fmt.Errorf("the instance's configuration key %s is invalid for App type %s: %w", app.KeyBinding, tags.Type, err)
	}
	d.app.Name, d.app.Version = tags.App, tags.Version
	if address, _ := inventory.FloatingOf(config); address != "" {
		d.app.Floating = &renderer.Floating{Address: address}
	}
	return d, r, nil
}

// FindStale sets the Stale field of each active instance to the upstreams for which it has outdated addresses. It sends no request if the
// App has no upstreams.
func (u *Upstreams) FindStale(ctx context.Context, a inventory.App) error {
	dependents := map[*inventory.Instance]dependent{}
	var names []string
	for _, r := range a.Replicas {
		i := r.Active
		if i == nil || i.Config[app.KeyUpstreams] == "" && i.Config[app.KeyBinding] == "" {
			continue
		}
		d, _, err := u.dependentOf(i.Config, i.Tags)
		if err != nil {
			i.Stale = []string{inventory.Unreadable}
			continue
		}
		dependents[i] = d
		names = append(names, d.app.Named()...)
	}
	slices.Sort(names)
	seen, err := u.read(ctx, slices.Compact(names))
	if err != nil {
		return fmt.Errorf("could not read the upstreams of App %q: %w", a.Name, err)
	}
	for i, d := range dependents {
		if i.Stale = seen.upstreams(d.app, d.was).Differing(d.was); d.interrupted {
			i.Stale = slices.Sorted(maps.Keys(d.app.Upstreams))
		}
	}
	return nil
}
