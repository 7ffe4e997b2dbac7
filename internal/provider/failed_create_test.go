package provider_test

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// createConcurrently causes a name conflict. It delays the provider's request to create the instance `name` until the instance `started`
// is running. Another client then creates `name` first.
func (w *world) createConcurrently(name, started string) {
	up := make(chan struct{})
	isUp := sync.OnceFunc(func() { close(up) })
	w.incus.OnStart = func(i incus.Instance) error {
		if i.Name == started {
			isUp()
		}
		return nil
	}
	makes := func(r incustest.Request) bool {
		return incustest.To(http.MethodPost, "/1.0/instances")(r) && strings.Contains(string(r.Body), name)
	}
	w.incus.Meanwhile(1, makes, func(ctx context.Context) bool {
		select {
		case <-up:
		case <-ctx.Done():
		}
		other := w.incus.Client(w.t)
		images, err := other.GetImages(ctx)
		if err != nil {
			w.t.Error(err)
			return true
		}
		made, err := other.CreateInstance(ctx, incus.InstancesPost{Name: name, Type: "container", Source: incus.InstanceSource{Type: "image", Fingerprint: images[0].Fingerprint}})
		if err == nil {
			err = made.Wait(ctx)
		}
		if err != nil {
			w.t.Error(err)
		}
		return true
	})
}

func TestFailedCreateIsSavedToStateAfterANameConflict(t *testing.T) {
	t.Parallel()
	for failure, kept := range map[string]bool{"keep": true, "undo": false} {
		t.Run(failure, func(t *testing.T) {
			w := newWorld(t)
			r := w.app()
			c := r.plan(web(values{"on_failure": failure}))
			w.mustNot("plan", c.diagnostics)
			w.createConcurrently("web-1-g0", "web-0-g0")
			diagnostics := r.carryOut(c)
			if !hasError(diagnostics) || !strings.Contains(texts(diagnostics), "web-1-g0") {
				t.Fatalf("the apply returned: %s", texts(diagnostics))
			}
			if _, there := w.incus.Instance("web-0-g0"); there != kept {
				t.Errorf("web-0-g0 exists: %t, want %t: %s", there, kept, texts(diagnostics))
			}
			if tracked := !r.state.IsNull(); tracked != kept {
				t.Errorf("the App is in state: %t, want %t", tracked, kept)
			}
			if _, there := w.incus.Instance("web-1-g0"); !there {
				t.Error("the instance of the other client was deleted")
			}
			if !kept {
				return
			}
			r.expect("instances.0.instance", "web-0-g0")
			w.mustNot("destroy", r.destroy()) // as Terraform does with a tainted resource
			if names := w.incus.Names(); len(names) != 1 || names[0] != "web-1-g0" {
				t.Errorf("after the destroy the server has %v, want only the instance of the other client", names)
			}
		})
	}
}

func TestAppOfAnotherRunIsNotSavedToState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, appOfAnotherRunIsNotSavedToState)
}

func appOfAnotherRunIsNotSavedToState(t *testing.T) {
	w := newWorld(t)
	r := w.app()
	leases := w.incus.Client(t).UseProject(lease.DefaultProject)
	w.incus.Meanwhile(1, incustest.To(http.MethodPatch, "/1.0/instances/web-0-g0"), func(ctx context.Context) bool {
		profile, etag, err := leases.GetProfile(ctx, "lease-web-1")
		if err != nil {
			t.Error(err)
			return true
		}
		profile.Config["user.homelab-ops.holder"] = "bob@desk, run 2"
		if err := leases.UpdateProfile(ctx, "lease-web-1", *profile, etag); err != nil {
			t.Error(err)
		}
		select {
		case <-ctx.Done(): // the provider has noticed that it lost the lock
		case <-time.After(lease.DefaultDuration):
		}
		return true
	})
	diagnostics := r.apply(web())
	if !hasError(diagnostics) || !strings.Contains(texts(diagnostics), "bob@desk, run 2 took it (lock number") {
		t.Errorf("the apply returned: %s", texts(diagnostics))
	}
	if !r.state.IsNull() {
		t.Error("the App is in state and tainted, so the next apply would destroy the App of the other run")
	}
}
