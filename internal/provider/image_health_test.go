package provider_test

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// checkedImages is a world whose images work:checked:1, 2 and bad each have their own HEALTHCHECK, which the other images lack.
type checkedImages struct {
	*world
	mu   sync.Mutex
	ran  map[string]bool // "INSTANCE PROGRAM" of each check
	down bool            // all checks fail
}

func newCheckedImages(t *testing.T) *checkedImages {
	t.Helper()
	w := &checkedImages{world: newContainerWorld(t, currentIncus), ran: map[string]bool{}}
	programs := map[string]string{}
	for _, tag := range []string{"1", "2", "bad"} {
		config := app.ImageConfig{Command: []string{"web"}, Health: &app.ImageHealth{Command: []string{"check-" + tag}}, TCPPorts: []int{80}}
		fingerprint, _ := w.incus.AddContainerImage(workRegistry, "checked:"+tag, config)
		programs[fingerprint] = "check-" + tag
	}
	w.incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		i, _ := w.incus.Instance(c.Instance)
		w.mu.Lock()
		defer w.mu.Unlock()
		program := c.Command[0]
		w.ran[c.Instance+" "+program] = true
		if strings.HasPrefix(program, "check-") && (w.down || program == "check-bad" || program != programs[i.Config[app.KeyImage]]) {
			return incus.ExecResult{ExitCode: 1}, nil
		}
		return incus.ExecResult{}, nil
	}
	return w
}

// checked fails unless a check has run since the last call.
func (w *checkedImages) checked(check string) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.ran[check] {
		w.t.Errorf("%q has not run, but %v", check, w.ran)
	}
	clear(w.ran)
}

func checkedApp(tag string, changes ...values) values {
	return containerApp(append([]values{{"image": "work:checked:" + tag, "health": nil}}, changes...)...)
}

func TestEachInstanceHasTheHealthCheckOfItsImage(t *testing.T) {
	t.Parallel()
	w := newCheckedImages(t)
	r, data := w.app(), storing("/data")
	r.mustApply(checkedApp("1", data))
	w.checked("web check-1")
	says(t, r.apply(checkedApp("bad", data)), "Rolled back", "check-bad", "comes from the image")
	w.checked("web check-1")
	second := checkedApp("2", data, values{"health": values{"interval": "1s"}})
	r.mustApply(second)
	w.checked("web check-2")
	r.mustBeSettled(second)

	op, err := w.incus.Client(t).UpdateInstanceState(t.Context(), "web", incus.InstanceStatePut{Action: "stop"})
	w.must(err)
	w.must(op.Wait(t.Context()))
	w.mustNot("refresh", r.refresh())
	r.mustApply(second)
	w.checked("web check-2")
}

func TestUpdateNeverLosesItsCheckToAnUnreadableRegistry(t *testing.T) {
	t.Parallel()
	w := newCheckedImages(t)
	r := w.app()
	r.mustApply(checkedApp("1"))
	w.incus.Registry().Fail(http.StatusInternalServerError)
	says(t, r.apply(checkedApp("bad")), "Change refused", "can't read the new image's configuration", "Nothing was changed")
	w.has("web-g0")
	r.mustApply(checkedApp("1", values{"environment": values{"LOG": "debug"}}))
	w.checked("web-g1 check-1")
	says(t, r.plan(checkedApp("2", probed, values{"args": []any{"serve"}})).diagnostics, "Change refused", "needs the entrypoint", "set `command`")
	r.mustApply(checkedApp("2", probed))
}

func TestPlanWarnsIfTheOnlyHealthCheckIsRemoved(t *testing.T) {
	t.Parallel()
	for image, warned := range map[string]bool{"work:web:1": true, "work:checked:1": false} {
		r, config := newCheckedImages(t).app(), checkedApp("1", values{"image": image})
		r.mustApply(checkedApp("1", values{"image": image}, probed))
		if said := texts(r.plan(config).diagnostics); strings.Contains(said, "No health check") != warned {
			t.Errorf("%s: the plan says %q", image, said)
		}
	}
}

func TestUpstreamHasTheHealthCheckOfItsImage(t *testing.T) {
	t.Parallel()
	w := newCheckedImages(t)
	upstream := w.app()
	upstream.mustApply(checkedApp("1", probed, stableName))
	upstream.mustApply(checkedApp("1", stableName)) // replaces no instance
	w.mu.Lock()
	w.down = true
	w.mu.Unlock()
	diagnostics := w.app().apply(counted(1, values{"name": "shop", "upstreams": values{"db": values{"app": "web"}}}))
	if !hasError(diagnostics) || !strings.Contains(texts(diagnostics), `"check-1"`) {
		t.Errorf("got\n%s", texts(diagnostics))
	}
	w.has("web")
}

func TestPlanWarnsOnlyOfNewInstancesWithoutACheck(t *testing.T) {
	t.Parallel()
	w := newCheckedImages(t)
	w.incus.AddContainerImage(workRegistry, "ports:1", app.ImageConfig{TCPPorts: []int{80, 443}})
	for image, want := range map[string][]string{
		"work:web:1": {"No health check", "exposes no TCP port", "keeps running"},
		"web/1.0.0":  {"No health check", "keeps running"},
	} {
		warns(t, w.app().plan(checkedApp("1", values{"image": image})).diagnostics, want...)
	}
	r, running := w.app(), checkedApp("1", values{"image": "web/1.0.0"})
	r.mustApply(running)
	for name, c := range map[string]change{
		"the image's check":  w.app().plan(checkedApp("1", values{"name": "other", "image": "work:checked:1"})),
		"the image's port":   w.app().plan(checkedApp("1", values{"name": "other", "image": "work:ports:1"})),
		"no new instance":    r.plan(with(running, "description", "in place")),
		"the user's check":   r.plan(checkedApp("1", probed)),
		"the type's check":   w.app().plan(checkedApp("1", values{"name": "other", "type": "nginx"})),
		"a machine's checks": w.machine().plan(nas(values{"image": "work:checked:bad"})),
	} {
		if said := texts(c.diagnostics); strings.Contains(said, "ealth check") {
			t.Errorf("%s: the plan says %s", name, said)
		}
	}
	w.machine().mustApply(nas(values{"image": "work:checked:bad"}))
}

func TestPlanWarnsAboutVolumesOfTheImage(t *testing.T) {
	t.Parallel()
	const title, data = "Data is not on a volume", "/var/lib/postgresql/data"
	w := newContainerWorld(t, currentIncus)
	w.incus.AddContainerImage(workRegistry, "db:17", app.ImageConfig{Volumes: []string{data}})
	image := values{"image": "work:db:17"}
	warns(t, w.machine().plan(nas(image)).diagnostics, title, data)
	for name, c := range map[string]struct {
		change values
		warned bool
	}{
		"no volume":      {values{}, true},
		"volume below":   {storing(data + "/base"), true},
		"similar path":   {storing("/var/lib/postgres"), true},
		"volume":         {storing(data), false},
		"volume above":   {storing("/var/lib"), false},
		"tmpfs":          {values{"devices": values{"t": values{"type": "disk", "source": "tmpfs:", "path": data}}}, false},
		"type with data": {values{"type": "postgres", "volumes": values{"data": values{"path": "/pg"}}, "params": values{"data_path": "/pg/data"}}, false},
	} {
		config := containerApp(image, c.change)
		if config["type"] == "postgres" {
			config["secrets_wo"], config["secrets_wo_version"] = values{"superuser": "secret"}, 1
		}
		diagnostics := w.app().plan(config).diagnostics
		w.mustNot(name, diagnostics)
		if said := texts(diagnostics); strings.Contains(said, title) != c.warned {
			t.Errorf("%s: the plan says %q", name, said)
		}
	}
}

func TestOldInstanceIsDrainedOnThePortsOfItsImage(t *testing.T) {
	t.Parallel()
	w := newCheckedImages(t)
	r := w.app()
	r.mustApply(checkedApp("1"))
	w.incus.OnRead = func(_, path string) []byte {
		if !strings.HasSuffix(path, "/net/tcp") {
			return nil
		}
		return []byte("sl local_address rem_address st\n0: 0500000A:0050 0700000A:8A3C 01 00000000:00000000 00:00000000 00000000 0 0 2\n")
	}
	warns(t, r.apply(checkedApp("2")), "Connections cut off", "web-g0", "open connections (1)")

	// Behind Caddy, the launcher knows that the connection is only kept alive.
	params := values{"config": "reverse_proxy {upstreams.web:80}"}
	caddy := counted(1, values{"name": "door", "type": "caddy", "upstreams": values{"web": values{"app": "web"}}, "params": params})
	door := w.app()
	door.mustApply(caddy)
	hasTitles(t, r.apply(checkedApp("1")))
	w.incus.OpenRequests = 2
	warns(t, r.apply(checkedApp("2")), "Connections cut off", "open connections (2)")

	// A site keeps no connection alive, so a silent one is a session.
	w.mustNot("refresh", door.refresh())
	door.mustApply(with(caddy, "params", values{"sites": values{"a.test": values{"upstream": "web", "port": 80}}}))
	warns(t, r.apply(checkedApp("1")), "Connections cut off", "open connections (1)")
}
