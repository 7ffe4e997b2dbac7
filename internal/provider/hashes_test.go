package provider_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/machine"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// pinned is a configuration whose hashes must never change.
type pinned struct {
	name, kind string
	params     Values
	upstreams  map[string]string
	volume     string // path of the volume "data"
	replicas   int
	vrrp       bool
}

func pinnedApps() []pinned {
	frontend := func(name string, port int64, check Values) Values {
		return Values{"name": name, "port": port, "mode": "tcp", "upstream": "db", "check": check}
	}
	frontends := Values{"stats_port": int64(8404), "frontends": []any{
		Values{"name": "web", "port": int64(80), "upstream": "db", "check": Values{"type": "http"}},
		frontend("writer", 5432, Values{"type": "patroni", "role": "primary"}),
		frontend("readers", 5433, Values{"type": "patroni", "role": "replica"}),
		frontend("galera", 3306, Values{"type": "galera"}),
	}}
	db := map[string]string{"db": "shop"}
	return []pinned{
		{kind: "agent"},
		{kind: "alloy", params: Values{"config": "logging {}"}},
		{kind: "caddy", params: Values{"config": ":80 {\n  reverse_proxy {upstreams.db:80}\n}\n"}, upstreams: db},
		{kind: "etcd", replicas: 3, volume: "/var/lib/etcd"},
		{kind: "galera", replicas: 3, volume: "/var/lib/mysql", params: Values{"mariadb": Values{"max_connections": "50"}}},
		{kind: "generic-stateful", volume: "/data", upstreams: db},
		{kind: "generic-stateless", replicas: 2},
		{kind: "generic-stateless", name: "reload", params: Values{"reload": []any{"kill", "-HUP", "1"}}},
		{kind: "haproxy", params: frontends, upstreams: db},
		{kind: "haproxy", name: "vrrp", params: Values{"config": "frontend a\n  bind :80\n"}, vrrp: true},
		{kind: machine.TypeName, volume: "/srv"},
		{kind: "k8s-control-plane", replicas: 3},
		{kind: "k8s-worker", replicas: 2, upstreams: map[string]string{"control_plane": "cp"}},
		{kind: "nginx", params: Values{"sites": Values{"a": "server {}"}}},
		{kind: "nginx", name: "upstream", params: Values{"config": "http { upstream a { server {upstreams.db:80}; } }"}, upstreams: db},
		{kind: "postgres", volume: "/var/lib/postgresql/data", params: Values{"postgresql": Values{"work_mem": "8MB", "shared_buffers": "1GB"}}},
		{kind: "postgres", name: "patroni", replicas: 2, volume: "/var/lib/postgresql/data", upstreams: map[string]string{"dcs": "etcd"}},
		{kind: "prometheus", volume: "/prometheus"},
		{kind: "static-site", params: Values{"content": Values{"index.html": "hello"}}},
		{kind: "web-app", volume: "/var/lib/app"},
	}
}

// line returns the name and the two hashes of the first replica.
func (p pinned) line(t *testing.T, kind renderer.Renderer) string {
	params, problems := renderer.CheckParams(kind.Type().Params, p.params)
	if len(problems) > 0 {
		t.Fatalf("%s: %v", p.kind, problems)
	}
	want := plan.DesiredState{
		Replicas: app.Replicas{Count: max(p.replicas, 1)}, FixedName: p.kind == machine.TypeName,
		App: renderer.App{AppSpec: renderer.AppSpec{
			Name: "pinned", Type: p.kind, Description: "pinned", Image: "docker:pinned:1.2.3", Version: "1.2.3", Replicas: max(p.replicas, 1), Params: params,
			Environment: map[string]string{"TZ": "UTC"}, Files: []renderer.File{{Path: "/etc/motd", Content: "hello", Mode: 0o640, UID: 33}},
			Limits: map[string]string{"limits.memory": "1GiB"}, Config: map[string]string{"security.nesting": "true", "user.note": "a"},
			Devices: map[string]map[string]string{"eth1": {"type": "nic", "network": "lan"}}, Network: "incusbr0", StoragePool: "default",
			SecretsVersion: "1", Upstreams: map[string]renderer.Upstream{},
		}, Secrets: map[string]string{"token": "secret"}}}
	for name, other := range p.upstreams {
		want.App.Upstreams[name] = renderer.Upstream{App: other}
	}
	if p.volume != "" {
		want.App.Volumes = []renderer.Volume{{Name: "data", Path: p.volume, Size: "1GiB"}}
	}
	if p.vrrp {
		want.App.Floating = &renderer.Floating{Address: "192.0.2.7/24", Interface: "eth0", Router: 51}
	}
	if p.kind == machine.TypeName {
		want.App.Container = renderer.Container{Command: []string{"run", "a b"}, User: "1000", WorkingDir: "/srv", StopSignal: "SIGTERM"}
	}
	rendered, err := plan.Render(kind, want)
	if err != nil {
		t.Fatalf("%s: %v", p.kind, err)
	}
	return fmt.Sprintf("%s %s %s", strings.TrimSuffix(p.kind+"/"+p.name, "/"), rendered["0"].Cold, rendered["0"].InPlace)
}

// gainfulChanges are the hashes that differ from those of the latest release, with an upgrade step in the changelog.
var gainfulChanges = []string{
	"galera f205eaaf0bf2a889fa34d1ae0435ef5f 0b6d05856760c90de0b697007149eca4",
	"haproxy/vrrp 9ccdac317d9fef737ceaa429ae4a33f0 23f3bf9b115923ba8fc41d104606a93d",
	"prometheus 2efa36e1f6651664432caf26d76f1e64 2258395ab91e9e597e5e15ab96e3b8e6",
}

func TestHashesOfEachAppTypeArePinned(t *testing.T) {
	t.Parallel()
	const file = "testdata/releases/hashes.txt"
	text, err := os.ReadFile(file)
	types, unregistered := provider.Types()
	if err != nil || unregistered != nil {
		t.Fatal(err, unregistered)
	}
	for _, name := range types.Types() {
		if !slices.ContainsFunc(pinnedApps(), func(p pinned) bool { return p.kind == name }) {
			t.Errorf("add the App type %s to pinnedApps", name)
		}
	}
	for _, p := range pinnedApps() {
		kind, err := types.Get(p.kind)
		if err != nil {
			kind = machine.Renderer{}
		}
		line := p.line(t, kind)
		name, _, _ := strings.Cut(line, " ")
		switch {
		case slices.Contains(strings.Split(string(text), "\n"), line):
		case slices.Contains(gainfulChanges, line):
		case strings.Contains("\n"+string(text), "\n"+name+" "):
			t.Errorf("%s generates other files or settings than in earlier releases, so its hashes have changed to:\n%s\n%s", name, line, StoredAdvice)
		default:
			t.Errorf("add this line to %s:\n%s", file, line)
		}
	}
}
