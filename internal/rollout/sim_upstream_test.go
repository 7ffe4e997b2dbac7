package rollout_test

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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// proxyType is a stateless App type whose file has a line for each replica of its upstreams.
type proxyType struct{ *sim }

const proxyFile = "/etc/proxy/replicas"

func (proxyType) Promote(ctx context.Context, h renderer.Handover) error {
	return renderer.NoopPromote{}.Promote(ctx, h)
}

func (proxyType) Type() renderer.Type {
	return renderer.Type{
		Name: "proxy", Class: app.Stateless,
		Params:    []renderer.Param{{Name: "balance", Kind: renderer.String, Default: "roundrobin"}, {Name: "weight", Kind: renderer.Int}},
		Upstreams: []renderer.UpstreamSpec{{Description: "Apps behind the proxy", Types: []string{"fake", "quorum"}}},
	}
}

func (proxyType) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	text := "balance " + a.Params.String("balance") + "\n"
	for _, name := range slices.Sorted(maps.Keys(a.Upstreams)) {
		for _, m := range a.Upstreams[name].Replicas {
			text += fmt.Sprintf("%s %s %s weight %d\n", name, m.Instance, m.Address, a.Params.Int("weight"))
		}
	}
	return spec, spec.AddInPlaceFiles(renderer.File{Path: proxyFile, Content: text})
}

func (proxyType) Healthy(ctx context.Context, look renderer.Look, _ renderer.App, t renderer.Target) error {
	return look.TCP(ctx, t, renderer.TCPProbe{Port: 80})
}

// Reload implements renderer.Reloader.
func (p proxyType) Reload(ctx context.Context, machine renderer.Machine, _ renderer.App, instance string, spec renderer.Spec) error {
	defer p.busy(instance)()
	content := spec.InPlace.Files[0].Content
	if p.rejects != nil {
		if err := p.rejects(instance, content); err != nil {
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
func (s *sim) busy(instance string) (done func()) {
	s.mu.Lock()
	other := s.reloading[instance]
	s.reloading[instance] = true
	s.mu.Unlock()
	if other {
		s.violated("two runs reload %s at the same time", instance)
	}
	time.Sleep(300 * time.Millisecond)
	return func() {
		s.mu.Lock()
		delete(s.reloading, instance)
		s.mu.Unlock()
	}
}

// starts records the configuration that a proxy loads when it starts.
func (s *sim) starts(i incus.Instance) {
	if i.Config[app.KeyType] == "proxy" {
		content, _, _ := s.server.File(i.Name, proxyFile)
		s.loads(i.Name, string(content))
	}
}

func (s *sim) loads(instance, content string) {
	s.mu.Lock()
	s.loaded[instance] = content
	s.mu.Unlock()
}

// stops reports a violation if a serving proxy uses an instance that is being stopped.
func (s *sim) stops(i incus.Instance) {
	for _, proxy := range s.serving() {
		if slices.Contains(s.usedBy(proxy), i.Name) {
			s.violated("%s was stopped while %s used it", i.Name, proxy)
		}
	}
}

// usedBy returns the upstream instances that a proxy uses.
func (s *sim) usedBy(proxy string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []string
	for line := range strings.Lines(s.loaded[proxy]) {
		if words := strings.Fields(line); len(words) > 2 {
			all = append(all, words[1])
		}
	}
	return all
}

// serving returns the proxies that receive connections: for each replica, the active instance with the highest generation, if it
// is running.
func (s *sim) serving() []string {
	current := map[string]incus.Instance{}
	for _, i := range s.server.Instances() {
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

func (s *sim) names() []string {
	return slices.DeleteFunc(s.server.Names(), func(name string) bool { return !strings.HasPrefix(name, s.desired.App.Name) })
}

// proxy returns the desired state of an App with two proxies and the given upstreams.
func (s *sim) proxy(name string, upstreams ...string) plan.Request {
	w := s.desired
	w.Endpoint, w.Replicas, w.FixedName = nil, app.Replicas{Count: 2}, false
	w.App = renderer.App{
		Name: name, Type: "proxy", Image: "web/1.0.0", Version: "1.0.0", Replicas: 2, Profiles: []string{"default"},
		Params: renderer.Params{"balance": "roundrobin", "weight": int64(1)}, Upstreams: map[string]renderer.Upstream{},
	}
	for _, other := range upstreams {
		w.App.Upstreams[other] = renderer.Upstream{App: other}
	}
	return w
}

func (s *sim) applyProxy(w plan.Request, fresh bool) (rollout.Result, error) {
	return s.Apply(s.t.Context(), toApply(w, fresh))
}

func (s *sim) mustProxy(w plan.Request) {
	s.t.Helper()
	s.must(s.applyProxy(w, true))
}

// replicas returns the running instances of the given Apps. A proxy with these upstreams must use all of them.
func (s *sim) replicas(names ...string) []string {
	var all []string
	for _, name := range names {
		o, err := s.Observe(s.t.Context(), name, inventory.App{})
		must(s.t, err)
		for _, key := range o.Keys() {
			if i := o.Replicas[key].Active; i != nil && i.Running {
				all = append(all, i.Name)
			}
		}
	}
	return all
}

// checkProxies checks that each serving proxy uses all running instances of its upstreams and lists them in its tags.
func (s *sim) checkProxies(what string) {
	s.t.Helper()
	for _, proxy := range s.serving() {
		i, _ := s.server.Instance(proxy)
		var named []string
		for _, other := range []string{"db", "web"} {
			if strings.Contains(i.Config[app.KeyBinding], `"`+other+`":"`+other+`"`) {
				named = append(named, other)
			}
		}
		want := s.replicas(named...)
		if got := s.usedBy(proxy); !slices.Equal(got, want) {
			s.t.Errorf("%s: %s routes to %v, want %v", what, proxy, got, want)
		}
		for _, name := range want {
			if !strings.Contains(i.Config[app.KeyUpstreams], `"`+name+`"`) {
				s.t.Errorf("%s: %s routes to %s, but its tags don't list that instance: %s", what, proxy, name, i.Config[app.KeyUpstreams])
			}
		}
	}
}
