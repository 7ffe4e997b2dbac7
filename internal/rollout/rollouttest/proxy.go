package rollouttest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// ProxyType is a stateless App type whose file has a line for each replica of its upstreams.
type ProxyType struct{ *Sim }

// ProxyFile lists the instances that a proxy uses.
const ProxyFile = "/etc/proxy/replicas"

// Promote implements renderer.Renderer.
func (ProxyType) Promote(ctx context.Context, h renderer.Handover) error {
	return renderer.NoopPromote{}.Promote(ctx, h)
}

// Type implements renderer.Renderer.
func (ProxyType) Type() renderer.Type {
	return renderer.Type{
		Name: "proxy", Class: app.Stateless,
		Params:    []renderer.Param{{Name: "balance", Kind: renderer.String, Default: "roundrobin"}, {Name: "weight", Kind: renderer.Int}},
		Upstreams: []renderer.UpstreamSpec{{Description: "Apps behind the proxy", Types: []string{"fake", "quorum"}}},
	}
}

// Desired implements renderer.Renderer.
func (ProxyType) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	text := "balance " + a.Params.String("balance") + "\n"
	for _, name := range slices.Sorted(maps.Keys(a.Upstreams)) {
		for _, m := range a.Upstreams[name].Replicas {
			text += fmt.Sprintf("%s %s %s weight %d\n", name, m.Instance, m.Address, a.Params.Int("weight"))
		}
	}
	return spec, spec.AddInPlaceFiles(renderer.File{Path: ProxyFile, Content: text})
}

// Healthy implements renderer.Renderer.
func (ProxyType) Healthy(ctx context.Context, look renderer.Prober, _ renderer.App, t renderer.Target) error {
	return look.TCP(ctx, t, renderer.TCPProbe{Port: 80})
}

// Reload implements renderer.Reloader.
func (p ProxyType) Reload(ctx context.Context, machine renderer.Machine, _ renderer.App, instance string, spec renderer.Spec) error {
	defer p.busy(instance)()
	content := spec.InPlace.Files[0].Content
	if p.Rejects != nil {
		if err := p.Rejects(instance, content); err != nil {
			return err
		}
	}
	if err := machine.PushFile(ctx, instance, spec.InPlace.Files[0]); err != nil {
		return err
	}
	p.loads(instance, content)
	return nil
}

// busy records that a run is reloading an instance, until done is called. It reports a violation if another run is already reloading it.
func (s *Sim) busy(instance string) (done func()) {
	s.Mu.Lock()
	other := s.reloading[instance]
	s.reloading[instance] = true
	s.Mu.Unlock()
	if other {
		s.Violated("two runs reload %s at the same time", instance)
	}
	time.Sleep(300 * time.Millisecond)
	return func() {
		s.Mu.Lock()
		delete(s.reloading, instance)
		s.Mu.Unlock()
	}
}

// starts records the configuration that a proxy loads when it starts.
func (s *Sim) starts(i incus.Instance) {
	if i.Config[app.KeyType] == "proxy" {
		content, _, _ := s.Server.File(i.Name, ProxyFile)
		s.loads(i.Name, string(content))
	}
}

func (s *Sim) loads(instance, content string) {
	s.Mu.Lock()
	s.Loaded[instance] = content
	s.Mu.Unlock()
}

// stops reports a violation if a serving proxy uses an instance that is being stopped.
func (s *Sim) stops(i incus.Instance) {
	for _, proxy := range s.Serving() {
		if slices.Contains(s.UsedBy(proxy), i.Name) {
			s.Violated("%s was stopped while %s used it", i.Name, proxy)
		}
	}
}

// UsedBy returns the upstream instances that a proxy uses.
func (s *Sim) UsedBy(proxy string) []string {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	var all []string
	for line := range strings.Lines(s.Loaded[proxy]) {
		if words := strings.Fields(line); len(words) > 2 {
			all = append(all, words[1])
		}
	}
	return all
}

// Serving returns the proxies that receive connections: for each replica, the active instance with the highest generation, if it
// is running.
func (s *Sim) Serving() []string {
	current := map[string]incus.Instance{}
	for _, i := range s.Server.Instances() {
		tags, _, _ := app.ParseTags(i.Config)
		slot := tags.App + "/" + tags.Replica
		if before, _, _ := app.ParseTags(current[slot].Config); tags.Type == "proxy" && tags.Phase == app.Active && tags.Generation >= before.Generation {
			current[slot] = i
		}
	}
	var all []string
	for _, i := range current {
		if i.Running() {
			all = append(all, i.Name)
		}
	}
	slices.Sort(all)
	return all
}

// Names returns the names of the instances that begin with the name of the App.
func (s *Sim) Names() []string {
	return slices.DeleteFunc(s.Server.Names(), func(name string) bool { return !strings.HasPrefix(name, s.Desired.App.Name) })
}

// Proxy returns the desired state of an App with two proxies and the given upstreams.
func (s *Sim) Proxy(name string, upstreams ...string) plan.Request {
	w := s.Desired
	w.Endpoint, w.Replicas, w.FixedName = nil, app.Replicas{Count: 2}, false
	w.App = renderer.App{AppSpec: renderer.AppSpec{
		Name: name, Type: "proxy", Image: "web/1.0.0", Version: "1.0.0", Replicas: 2, Profiles: []string{"default"},
		Params: renderer.Params{"balance": "roundrobin", "weight": int64(1)}, Upstreams: map[string]renderer.Upstream{},
	}}
	for _, other := range upstreams {
		w.App.Upstreams[other] = renderer.Upstream{App: other}
	}
	return w
}

// ApplyProxy creates or updates an App of proxies.
func (s *Sim) ApplyProxy(w plan.Request, fresh bool) (rollout.Result, error) {
	return s.Apply(s.T.Context(), ToApply(w, fresh))
}

// MustProxy creates an App of proxies, and ends the test if that fails.
func (s *Sim) MustProxy(w plan.Request) {
	s.T.Helper()
	s.Must(s.ApplyProxy(w, true))
}

// replicas returns the running instances of the given Apps. A proxy with these upstreams must use all of them.
func (s *Sim) replicas(names ...string) []string {
	var all []string
	for _, name := range names {
		o, err := s.Observe(s.T.Context(), name, inventory.App{})
		must(s.T, err)
		for _, key := range o.Keys() {
			if i := o.Replicas[key].Active; i != nil && i.Running() {
				all = append(all, i.Name)
			}
		}
	}
	return all
}

// CheckProxies checks that each serving proxy uses all running instances of its upstreams and lists them in its tags.
func (s *Sim) CheckProxies(what string) {
	s.T.Helper()
	for _, proxy := range s.Serving() {
		i, _ := s.Server.Instance(proxy)
		var named []string
		for _, other := range []string{"db", "web"} {
			if strings.Contains(i.Config[app.KeyBinding], `"`+other+`":"`+other+`"`) {
				named = append(named, other)
			}
		}
		want := s.replicas(named...)
		if got := s.UsedBy(proxy); !slices.Equal(got, want) {
			s.T.Errorf("%s: %s routes to %v, want %v", what, proxy, got, want)
		}
		for _, name := range want {
			if !strings.Contains(i.Config[app.KeyUpstreams], `"`+name+`"`) {
				s.T.Errorf("%s: %s routes to %s, but its tags don't list that instance: %s", what, proxy, name, i.Config[app.KeyUpstreams])
			}
		}
	}
}
