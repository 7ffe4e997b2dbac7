package provider_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestDataSourceShowsTheLock(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.App().MustApply(Web())
	expect := func(when string, wants map[string]string) {
		t.Helper()
		w.Incus.ResetRequests()
		state, diagnostics := w.AppData("web")
		w.MustNot("read "+when, diagnostics)
		for path, want := range wants {
			if got := At(state, path); got != want {
				t.Errorf("%s the data source has %s = %s, want %s", when, path, got, want)
			}
		}
		if n := w.Incus.Count(incustest.Request.Mutating); n != 0 {
			t.Errorf("%s the data source sent %d requests that change objects", when, n)
		}
	}
	expect("without a lock,", map[string]string{"lock": "-"})
	held, err := w.Leases("ann@desk").Take(t.Context(), "default", "web", "7")
	if err != nil {
		t.Fatal(err)
	}
	profile, _, err := w.Incus.Client(t).UseProject(lease.DefaultProject).GetProfile(t.Context(), "lease-web-2")
	if err != nil {
		t.Fatal(err)
	}
	expect("during the lock,", map[string]string{
		"lock.holder": "ann@desk, run 7", "lock.term": "2",
		"lock.acquired": profile.Config["user.homelab-ops.acquired"], "lock.expires": profile.Config["user.homelab-ops.expires"],
	})
	if err := held.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	expect("after the lock,", map[string]string{"lock": "-"})
}

func TestDataSourceShowsTheLockOfARestrictedClient(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.App().MustApply(Web())
	meta := func(r incustest.Request) bool { return r.Query.Get("project") == lease.DefaultProject }
	w.Incus.FailNth(0, meta, http.StatusForbidden, "Certificate is restricted")
	if _, err := w.Leases("ann@desk").Take(t.Context(), "default", "web", "7"); err != nil {
		t.Fatal(err)
	}
	state, diagnostics := w.AppData("web")
	w.MustNot("read", diagnostics)
	if got := At(state, "lock.holder"); got != "ann@desk, run 7" {
		t.Errorf("the holder of the lock is %s", got)
	}
}

func TestDataSourceWarnsIfItCannotReadTheLock(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.App().MustApply(Web())
	w.Configure(Values{"lock_project": "elsewhere"})
	w.Incus.FailNth(0, func(r incustest.Request) bool { return r.Query.Get("project") == "elsewhere" }, http.StatusForbidden, "Certificate is restricted")
	state, diagnostics := w.AppData("web")
	w.MustNot("read", diagnostics)
	if len(diagnostics) != 1 || diagnostics[0].Summary != "Lock is not available" || At(state, "lock") != "-" {
		t.Errorf("the lock is %s: %s", At(state, "lock"), Texts(diagnostics))
	}
}

// Each release with stacks, and each agent, takes the lock of this name first.
func TestAStackHasOneLock(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Compose(BehindDoor)
	s.MustApply(s.Config)
	earlier := s.Leases("ann@desk")
	var held []*lease.Lease
	for _, name := range []string{lease.NameOf("stack", "shop"), "shop-web-2"} {
		one, err := earlier.Take(t.Context(), "default", name, "7")
		s.Must(err)
		held = append(held, one)
	}

	Says(t, s.Apply(s.Tag("1.1.0")), "App is locked", "ann@desk")
	Says(t, s.Destroy(), "App is locked", "ann@desk")
	state, diagnostics := s.AppData("shop-db")
	if s.MustNot("read", diagnostics); At(state, "lock.holder") != "ann@desk, run 7" {
		t.Errorf("a service shows the lock of %s", At(state, "lock.holder"))
	}

	for _, one := range held {
		s.Must(one.Release(t.Context()))
	}
	s.MustApply(s.Tag("1.1.0"))
	_, left, err := earlier.List(t.Context(), "default")
	s.Must(err)
	left = slices.DeleteFunc(left, func(p lease.Stored) bool { return !strings.HasPrefix(p.Name, "lease-") })
	if len(left) != 1 || left[0].Name != "lease-shop-web-2-1" {
		t.Errorf("the locks %v are left, want only that of the other App", left)
	}
}
