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
)

// dependencies is the graph of the project's Apps and their upstreams.
type dependencies struct {
	apps      map[string]summary
	instances map[string][]user // keyed by App; sorted by replica, then generation
	hidden    map[string]string // maps each instance on an offline node to that node
}

type summary struct {
	kind    string            // App type
	stable  bool              // its instances keep their names through updates
	network string            // managed network; empty for none
	writes  bool              // it has a writable volume or folder of the host
	uses    map[string]string // Apps that it depends on, keyed by upstream name
}

// user is an instance that uses upstreams.
type user struct {
	name    string
	tags    app.Tags
	config  map[string]string
	running bool
	current bool                // whether the instance is in service
	was     inventory.Upstreams // upstream replicas that the instance is configured to use
	maybe   inventory.Upstreams // upstream replicas that an interrupted apply may have configured
	unclear bool                // the tags don't show which upstream replicas the instance uses
}

// uses reports whether u may be using the given instance as an upstream replica.
func (u user) uses(instance string) bool {
	return u.unclear || u.was.Contain(instance) || u.maybe.Contain(instance)
}

// nameOf returns the key under which u lists the named App in `upstreams`, or "" if it doesn't.
func (u user) nameOf(name string) string {
	for _, key := range slices.Sorted(maps.Keys(u.was)) {
		if u.was[key].App == name {
			return key
		}
	}
	return ""
}

// dependencies reads the upstreams of all Apps with one request.
func (u *Upstreams) dependencies(ctx context.Context) (dependencies, error) {
	project, err := inventory.ReadProject(ctx, u.Reader.Incus, inventory.NoStates)
	return u.dependenciesIn(project), err
}

func (u *Upstreams) dependenciesIn(project inventory.Project) dependencies {
	d, list := dependencies{apps: map[string]summary{}, instances: map[string][]user{}, hidden: map[string]string{}}, project.Instances
	latest := map[string]int{} // generation of the active instance, by App and replica
	for n := range list {
		raw := &list[n]
		tags, ours, _ := app.ParseTags(raw.Config) // Configure refuses a newer format
		switch {
		case raw.Unreachable():
			d.hidden[raw.Name] = raw.Location
			continue
		case !ours:
			continue
		}
		d.add(raw, tags)
		if replica := tags.App + "/" + tags.Replica; tags.Phase == app.Active {
			latest[replica] = max(latest[replica], tags.Generation)
		}
		was, err := inventory.UpstreamsOf(raw.Config)
		maybe, errMaybe := inventory.ReadUpstreams(raw.Config, app.KeyLoading)
		unclear := err != nil || errMaybe != nil || len(was) == 0
		if unclear {
			if was = u.withoutReplicas(raw.Config, tags); len(was) == 0 {
				continue // no upstreams, or unreadable tags; the App's own plan reports the latter
			}
		}
		d.instances[tags.App] = append(d.instances[tags.App], user{
			name: raw.Name, tags: tags, config: raw.Config, running: raw.Running(), was: was, maybe: maybe, unclear: unclear,
		})
	}
	for _, all := range d.instances {
		for n := range all {
			all[n].current = all[n].tags.Phase == app.Active && all[n].tags.Generation == latest[all[n].tags.App+"/"+all[n].tags.Replica]
		}
		slices.SortFunc(all, func(a, b user) int {
			return cmp.Or(app.CompareKeys(a.tags.Replica, b.tags.Replica), a.tags.Generation-b.tags.Generation)
		})
	}
	return d
}

func (d dependencies) add(raw *incus.Instance, tags app.Tags) {
	before, uses := d.apps[tags.App], app.Uses(raw.Config)
	maps.Copy(uses, before.uses)
	stable := before.stable || !strings.HasSuffix(raw.Name, app.WithGeneration("", tags.Generation))
	writes := before.writes || app.HasDataDisk(raw.ExpandedDevices)
	d.apps[tags.App] = summary{kind: tags.Type, stable: stable, network: inventory.ManagedNetwork(raw.ExpandedDevices), writes: writes, uses: uses}
}

// users returns the Apps that depend on the named App. If "web" lists it in `upstreams` under the key "db", the result is {"web": "db"}.
func (d dependencies) users(name string) map[string]string {
	all := map[string]string{}
	for other, a := range d.apps {
		for _, key := range slices.Sorted(maps.Keys(a.uses)) {
			if a.uses[key] == name {
				all[other] = key
			}
		}
	}
	return all
}

// withoutReplicas returns an instance's upstreams with only the App names filled in, or nil if they are unknown.
func (u *Upstreams) withoutReplicas(config map[string]string, tags app.Tags) inventory.Upstreams {
	if config[app.KeyBinding] == "" {
		return nil
	}
	d, _, err := u.dependentOf(config, tags)
	if err != nil {
		return nil
	}
	all := inventory.Upstreams{}
	for name, upstream := range d.app.Upstreams {
		all[name] = renderer.Upstream{App: upstream.App}
	}
	return all
}

// of returns the instances that depend on the named App, grouped by their own App.
func (d dependencies) of(name string) map[string][]user {
	all := map[string][]user{}
	for other, instances := range d.instances {
		for _, i := range instances {
			if other != name && i.nameOf(name) != "" {
				all[other] = append(all[other], i)
			}
		}
	}
	return all
}

// mayHide reports whether the named App may have an instance on an offline node.
func (d dependencies) mayHide(name string) bool {
	for hidden, node := range d.hidden {
		if app.MayBeInstance(name, hidden, []string{node}) {
			return true
		}
	}
	return false
}

// Check returns the problems with an App's upstreams. planned has the Apps that other Apps will use after the same apply.
func (u *Upstreams) Check(ctx context.Context, a renderer.App, planned map[string][]string) ([]inventory.Problem, error) {
	d, err := u.dependencies(ctx)
	if err != nil {
		return nil, err
	}
	var kind renderer.Type
	if found, err := u.Types.Get(a.Type); err == nil {
		kind = found.Type()
	}
	var all []inventory.Problem
	for _, name := range slices.Sorted(maps.Keys(a.Upstreams)) {
		other := a.Upstreams[name].App
		found, there := d.apps[other]
		switch {
		case !there && d.mayHide(other):
		case !there:
			all = append(all, inventory.Problem{Missing: true, Upstream: other, Err: fmt.Errorf("upstream %s is App %q, which does not exist in project %q", name, other, u.Reader.Project())})
		default:
			spec, _ := kind.Upstream(name)
			if err := spec.Takes(found.kind); err != nil {
				all = append(all, inventory.Problem{Err: fmt.Errorf("%w: upstream %s is App %q, but %w", inventory.ErrRefused, name, other, err)})
			}
		}
	}
	return append(all, d.cycleProblems(a, planned)...), nil
}
