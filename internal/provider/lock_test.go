package provider_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// leases returns a lock client that acts as another process with the given holder name.
func (w *world) leases(holder string) *lease.Leases {
	client := w.incus.Client(w.t)
	return &lease.Leases{
		Profiles:      lease.ProfilesOf(client),
		CreateProject: client.CreateProject, Holder: holder,
	}
}

func TestDataSourceShowsTheLock(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.app().mustApply(web())
	expect := func(when string, wants map[string]string) {
		t.Helper()
		w.incus.ResetRequests()
		state, diagnostics := w.appData("web")
		w.mustNot("read "+when, diagnostics)
		for path, want := range wants {
			if got := at(state, path); got != want {
				t.Errorf("%s the data source has %s = %s, want %s", when, path, got, want)
			}
		}
		if n := w.incus.Count(incustest.Request.Mutating); n != 0 {
			t.Errorf("%s the data source sent %d requests that change objects", when, n)
		}
	}
	expect("without a lock,", map[string]string{"lock": "-"})
	held, err := w.leases("ann@desk").Take(t.Context(), "default", "web", "7")
	if err != nil {
		t.Fatal(err)
	}
	profile, _, err := w.incus.Client(t).UseProject(lease.DefaultProject).GetProfile(t.Context(), "lease-web-2")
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
	w := newWorld(t)
	w.app().mustApply(web())
	meta := func(r incustest.Request) bool { return r.Query.Get("project") == lease.DefaultProject }
	w.incus.FailNth(0, meta, http.StatusForbidden, "Certificate is restricted")
	if _, err := w.leases("ann@desk").Take(t.Context(), "default", "web", "7"); err != nil {
		t.Fatal(err)
	}
	state, diagnostics := w.appData("web")
	w.mustNot("read", diagnostics)
	if got := at(state, "lock.holder"); got != "ann@desk, run 7" {
		t.Errorf("the holder of the lock is %s", got)
	}
}

func TestDataSourceWarnsIfItCannotReadTheLock(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.app().mustApply(web())
	w.configure(values{"lock_project": "elsewhere"})
	w.incus.FailNth(0, func(r incustest.Request) bool { return r.Query.Get("project") == "elsewhere" }, http.StatusForbidden, "Certificate is restricted")
	state, diagnostics := w.appData("web")
	w.mustNot("read", diagnostics)
	if len(diagnostics) != 1 || diagnostics[0].Summary != "Lock is not available" || at(state, "lock") != "-" {
		t.Errorf("the lock is %s: %s", at(state, "lock"), texts(diagnostics))
	}
}

// Each release with stacks, and each agent, takes the lock of this name first.
func TestAStackHasOneLock(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.compose(behindDoor)
	s.mustApply(s.config)
	earlier := s.leases("ann@desk")
	var held []*lease.Lease
	for _, name := range []string{lease.NameOf("stack", "shop"), "shop-web", "shop-web-2"} {
		one, err := earlier.Take(t.Context(), "default", name, "7")
		s.must(err)
		held = append(held, one)
	}

	says(t, s.apply(s.tag("1.1.0")), "App is locked", "ann@desk")
	says(t, s.destroy(), "App is locked", "ann@desk")
	state, diagnostics := s.appData("shop-db")
	if s.mustNot("read", diagnostics); at(state, "lock.holder") != "ann@desk, run 7" {
		t.Errorf("a service shows the lock of %s", at(state, "lock.holder"))
	}

	for _, one := range held {
		s.must(one.Release(t.Context()))
	}
	s.mustApply(s.tag("1.1.0"))
	_, left, err := earlier.List(t.Context(), "default")
	s.must(err)
	left = slices.DeleteFunc(left, func(p lease.Stored) bool { return !strings.HasPrefix(p.Name, "lease-") })
	if len(left) != 1 || left[0].Name != "lease-shop-web-2-1" {
		t.Errorf("the locks %v are left, want only that of the other App", left)
	}
}
