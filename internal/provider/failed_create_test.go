package provider_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestFailedCreateIsSavedToStateAfterANameConflict(t *testing.T) {
	t.Parallel()
	for failure, kept := range map[string]bool{"keep": true, "undo": false} {
		t.Run(failure, func(t *testing.T) {
			w := NewWorld(t)
			r := w.App()
			c := r.Plan(Web(Values{"on_failure": failure}))
			w.MustNot("plan", c.Diagnostics)
			w.CreateConcurrently("web-1-g0", "web-0-g0")
			diagnostics := r.CarryOut(c)
			if !HasError(diagnostics) || !strings.Contains(Texts(diagnostics), "web-1-g0") {
				t.Fatalf("the apply returned: %s", Texts(diagnostics))
			}
			if _, there := w.Incus.Instance("web-0-g0"); there != kept {
				t.Errorf("web-0-g0 exists: %t, want %t: %s", there, kept, Texts(diagnostics))
			}
			if tracked := !r.State.IsNull(); tracked != kept {
				t.Errorf("the App is in state: %t, want %t", tracked, kept)
			}
			if _, there := w.Incus.Instance("web-1-g0"); !there {
				t.Error("the instance of the other client was deleted")
			}
			if !kept {
				return
			}
			r.Expect("instances.0.instance", "web-0-g0")
			w.MustNot("destroy", r.Destroy()) // as Terraform does with a tainted resource
			if names := w.Incus.Names(); len(names) != 1 || names[0] != "web-1-g0" {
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
	w := NewWorld(t)
	r := w.App()
	leases := w.Incus.Client(t).UseProject(lease.DefaultProject)
	w.Incus.Meanwhile(1, incustest.To(http.MethodPatch, "/1.0/instances/web-0-g0"), func(ctx context.Context) bool {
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
	diagnostics := r.Apply(Web())
	if !HasError(diagnostics) || !strings.Contains(Texts(diagnostics), "bob@desk, run 2 took it (lock number") {
		t.Errorf("the apply returned: %s", Texts(diagnostics))
	}
	if !r.State.IsNull() {
		t.Error("the App is in state and tainted, so the next apply would destroy the App of the other run")
	}
}
