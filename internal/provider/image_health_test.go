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
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// checkedImages is a world whose images work:checked:1, 2 and bad each have their own HEALTHCHECK, which the other images lack.
type checkedImages struct {
	*World
	mu   sync.Mutex
	ran  map[string]bool // "INSTANCE PROGRAM" of each check
	down bool            // all checks fail
}

func newCheckedImages(t *testing.T) *checkedImages {
	t.Helper()
	w := &checkedImages{World: newContainerWorld(t, currentIncus), ran: map[string]bool{}}
	programs := map[string]string{}
	for _, tag := range []string{"1", "2", "bad"} {
		config := app.ImageConfig{Command: []string{"web"}, Health: &app.ImageHealth{Command: []string{"check-" + tag}}, TCPPorts: []int{80}}
		fingerprint, _ := w.Incus.AddContainerImage(WorkRegistry, "checked:"+tag, config)
		programs[fingerprint] = "check-" + tag
	}
	w.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		i, _ := w.Incus.Instance(c.Instance)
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
	w.T.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.ran[check] {
		w.T.Errorf("%q has not run, but %v", check, w.ran)
	}
	clear(w.ran)
}

func checkedApp(tag string, changes ...Values) Values {
	return containerApp(append([]Values{{"image": "work:checked:" + tag, "health": nil}}, changes...)...)
}

func TestEachInstanceHasTheHealthCheckOfItsImage(t *testing.T) {
	t.Parallel()
	w := newCheckedImages(t)
	r, data := w.App(), storing("/data")
	r.MustApply(checkedApp("1", data))
	w.checked("web check-1")
	Says(t, r.Apply(checkedApp("bad", data)), "Rolled back", "check-bad", "comes from the image")
	w.checked("web check-1")
	second := checkedApp("2", data, Values{"health": Values{"interval": "1s"}})
	r.MustApply(second)
	w.checked("web check-2")
	r.MustBeSettled(second)

	op, err := w.Incus.Client(t).UpdateInstanceState(t.Context(), "web", incus.InstanceStatePut{Action: "stop"})
	w.Must(err)
	w.Must(op.Wait(t.Context()))
	w.MustNot("refresh", r.Refresh())
	r.MustApply(second)
	w.checked("web check-2")
}

func TestUpdateNeverLosesItsCheckToAnUnreadableRegistry(t *testing.T) {
	t.Parallel()
	w := newCheckedImages(t)
	r := w.App()
	r.MustApply(checkedApp("1"))
	w.Incus.Registry().Fail(http.StatusInternalServerError)
	Says(t, r.Apply(checkedApp("bad")), "Change refused", "can't read the new image's configuration", "Nothing was changed")
	w.Has("web-g0")
	r.MustApply(checkedApp("1", Values{"environment": Values{"LOG": "debug"}}))
	w.checked("web-g1 check-1")
	Says(t, r.Plan(checkedApp("2", Probed, Values{"args": []any{"serve"}})).Diagnostics, "Change refused", "needs the entrypoint", "set `command`")
	r.MustApply(checkedApp("2", Probed))
}

func TestPlanWarnsIfTheOnlyHealthCheckIsRemoved(t *testing.T) {
	t.Parallel()
	for image, warned := range map[string]bool{"work:web:1": true, "work:checked:1": false} {
		r, config := newCheckedImages(t).App(), checkedApp("1", Values{"image": image})
		r.MustApply(checkedApp("1", Values{"image": image}, Probed))
		if said := Texts(r.Plan(config).Diagnostics); strings.Contains(said, "No health check") != warned {
			t.Errorf("%s: the plan says %q", image, said)
		}
	}
}

func TestUpstreamHasTheHealthCheckOfItsImage(t *testing.T) {
	t.Parallel()
	w := newCheckedImages(t)
	upstream := w.App()
	upstream.MustApply(checkedApp("1", Probed, StableName))
	upstream.MustApply(checkedApp("1", StableName)) // replaces no instance
	w.mu.Lock()
	w.down = true
	w.mu.Unlock()
	diagnostics := w.App().Apply(Counted(1, Values{"name": "shop", "upstreams": Values{"db": Values{"app": "web"}}}))
	if !HasError(diagnostics) || !strings.Contains(Texts(diagnostics), `"check-1"`) {
		t.Errorf("got\n%s", Texts(diagnostics))
	}
	w.Has("web")
}

func TestPlanWarnsOnlyOfNewInstancesWithoutACheck(t *testing.T) {
	t.Parallel()
	w := newCheckedImages(t)
	w.Incus.AddContainerImage(WorkRegistry, "ports:1", app.ImageConfig{TCPPorts: []int{80, 443}})
	for image, want := range map[string][]string{
		"work:web:1": {"No health check", "exposes no TCP port", "keeps running"},
		"web/1.0.0":  {"No health check", "keeps running"},
	} {
		Warns(t, w.App().Plan(checkedApp("1", Values{"image": image})).Diagnostics, want...)
	}
	r, running := w.App(), checkedApp("1", Values{"image": "web/1.0.0"})
	r.MustApply(running)
	for name, c := range map[string]Change{
		"the image's check":  w.App().Plan(checkedApp("1", Values{"name": "other", "image": "work:checked:1"})),
		"the image's port":   w.App().Plan(checkedApp("1", Values{"name": "other", "image": "work:ports:1"})),
		"no new instance":    r.Plan(With(running, "description", "in place")),
		"the user's check":   r.Plan(checkedApp("1", Probed)),
		"the type's check":   w.App().Plan(checkedApp("1", Values{"name": "other", "type": "nginx"})),
		"a machine's checks": w.Machine().Plan(Nas(Values{"image": "work:checked:bad"})),
	} {
		if said := Texts(c.Diagnostics); strings.Contains(said, "ealth check") {
			t.Errorf("%s: the plan says %s", name, said)
		}
	}
	w.Machine().MustApply(Nas(Values{"image": "work:checked:bad"}))
}

func TestOldInstanceIsDrainedOnThePortsOfItsImage(t *testing.T) {
	t.Parallel()
	w := newCheckedImages(t)
	r := w.App()
	r.MustApply(checkedApp("1"))
	w.Incus.OnRead = func(_, path string) []byte {
		if !strings.HasSuffix(path, "/net/tcp") {
			return nil
		}
		return []byte("sl local_address rem_address st\n0: 0500000A:0050 0700000A:8A3C 01 00000000:00000000 00:00000000 00000000 0 0 2\n")
	}
	Warns(t, r.Apply(checkedApp("2")), "Connections cut off", "web-g0", "open connections (1)")

	// Behind Caddy, the launcher knows that the connection is only kept alive.
	params := Values{"config": "reverse_proxy {upstreams.web:80}"}
	caddy := Counted(1, Values{"name": "door", "type": "caddy", "upstreams": Values{"web": Values{"app": "web"}}, "params": params})
	door := w.App()
	door.MustApply(caddy)
	HasTitles(t, r.Apply(checkedApp("1")))
	w.Incus.OpenRequests = 2
	Warns(t, r.Apply(checkedApp("2")), "Connections cut off", "open connections (2)")

	// A site keeps no connection alive, so a silent one is a session.
	w.MustNot("refresh", door.Refresh())
	door.MustApply(With(caddy, "params", Values{"sites": Values{"a.test": Values{"upstream": "web", "port": 80}}}))
	Warns(t, r.Apply(checkedApp("1")), "Connections cut off", "open connections (1)")
}
