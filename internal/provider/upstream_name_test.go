package provider_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// stateful returns an App with data that uses the given Apps as upstreams.
func stateful(name, version string, upstreams ...string) Values {
	config := Web(Values{"name": name, "type": "generic-stateful", "image": "web/" + version, "replicas": 1, "endpoint": nil, "volumes": Values{"data": Values{"path": "/data"}}})
	config["rollout"] = Values{"early_clients": true}
	if len(upstreams) > 0 {
		all := Values{}
		for _, other := range upstreams {
			all[other] = Values{"app": other, "restore": false}
		}
		config["upstreams"] = all
	}
	return config
}

func TestUpdateWaitsForItsUpstream(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	var failures atomic.Int64
	w.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Instance == "db" && failures.Add(-1) >= 0 {
			return incus.ExecResult{ExitCode: 1, Stderr: []byte("still recovering")}, nil
		}
		return incus.ExecResult{}, nil
	}
	w.App().MustApply(stateful("db", "1.0.0"))
	r := w.App()
	r.MustApply(stateful("wiki", "1.0.0", "db"))

	failures.Store(1000)
	w.Incus.ResetRequests()
	Says(t, r.Apply(stateful("wiki", "1.1.0", "db")), "Upstream not healthy", `App "db"`, "still recovering", "Nothing was changed")
	if n := w.Incus.Count(func(r incustest.Request) bool { return ChangesObjects(r) && !strings.Contains(r.Path, "/db/") }); n > 0 {
		t.Errorf("the apply sent %d changes", n)
	}

	failures.Store(3)
	r.MustApply(stateful("wiki", "1.1.0", "db"))
	r.MustBeSettled(stateful("wiki", "1.1.0", "db"))

	w.Edit("db", func(i *incus.Instance) { i.Status, i.StatusCode = incus.StatusStopped, 102 })
	r.MustBeSettled(stateful("wiki", "1.1.0", "db"))
	Says(t, r.Apply(stateful("wiki", "1.0.0", "db")), "Upstream not healthy", "none of its instances is running")
}

func TestPlanNamesTheAppsThatADowntimeAffects(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	db, wiki := w.App(), w.App()
	db.MustApply(stateful("db", "1.0.0"))
	wiki.MustApply(stateful("wiki", "1.0.0"))
	wiki.MustApply(stateful("wiki", "1.0.0", "db"))
	wiki.Expect("instances.0.generation", "0")
	Warns(t, db.Plan(stateful("db", "1.1.0")).Diagnostics, "lose their connections: wiki")
	Says(t, db.Plan(stateful("db", "1.0.0", "wiki")).Diagnostics, "Change refused", "db → wiki → db")

	wiki.MustApply(stateful("wiki", "1.0.0"))
	if text := Texts(db.Plan(stateful("db", "1.1.0")).Diagnostics); strings.Contains(text, "wiki") {
		t.Errorf("the plan warns about an App that no longer has the upstream:\n%s", text)
	}
	wiki.MustApply(stateful("wiki", "1.0.0", "db"))
	Warns(t, db.Destroy(), `App "wiki" still uses this App`)
}

func TestPlanWarnsIfTheNameOfAnUpstreamWillNotResolve(t *testing.T) {
	t.Parallel()
	w := NewWorld(t, incustest.WithNetwork("lan", "macvlan", "192.168.1.1/24"), incustest.WithNetwork("second", "bridge", "10.98.0.1/24"))
	w.App().MustApply(stateful("db", "1.0.0"))
	w.App().MustApply(Web())
	w.Machine().MustApply(Values{"name": "nas", "image": "web/1.0.0"})
	for network, want := range map[string]string{"lan": "no DNS", "second": `not on network "second"`} {
		config := stateful("wiki", "1.0.0", "db")
		config["network"] = network
		Warns(t, w.App().Plan(config).Diagnostics, `"db" may not resolve`, want)
	}
	Warns(t, w.App().Plan(stateful("wiki", "1.0.0", "web")).Diagnostics, "new names with each update", "bridge-nf-call-iptables")
	if text := Texts(w.App().Plan(stateful("wiki", "1.0.0", "db", "nas")).Diagnostics); text != "" {
		t.Errorf("names on the same bridge resolve, but the plan says:\n%s", text)
	}
	w.App().MustApply(stateful("wiki", "1.0.0", "db", "nas"))
}

func TestWrongPlaceholdersFailValidation(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	for _, one := range []struct{ kind, config, want string }{
		{"caddy", "reverse_proxy {upstreams.other:80}", `upstreams has no key "other"`},
		{"caddy", "reverse_proxy {upstreams.backend}", "needs a port"},
		{"nginx", "server {upstreams.backend:70000};", "needs a port"},
		{"nginx", "proxy_pass http://{upstreams.backend:80};", "works only in a server directive"},
	} {
		if text := Texts(w.App().Validate(proxy(Values{"type": one.kind, "params": Values{"config": one.config}}))); !strings.Contains(text, one.want) {
			t.Errorf("%s: got %q, want %q", one.config, text, one.want)
		}
	}
}
