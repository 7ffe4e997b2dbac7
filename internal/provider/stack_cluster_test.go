package provider_test

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestAppOnAnotherNodeCanNotUseAServiceAsItsUpstream(t *testing.T) {
	t.Parallel()
	s := newShop(t, incustest.WithMembers("m1", "m2"), incustest.WithGroup("beside", "m2"))
	s.mustApply(with(s.config, "node", "m2"))
	client := counted(1, values{"upstreams": values{"db": values{"app": "shop-db"}}})
	says(t, s.app().apply(client), "Change refused", "only instances on node m2 reach")
	s.app().mustApply(with(client, "cluster_group", "beside"))
}

func TestStackIsCreatedAfterAKillWhileItsNetworkWasPending(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, incustest.WithMembers("m1", "m2", "m3"))
		s.configure(values{"lock_timeout": "2m"})
		config := with(s.config, "node", "m2")
		s.incus.Kill(2, incustest.To(http.MethodPost, "/1.0/networks"), true)
		says(t, s.apply(config), "Server is not reachable")
		s.incus.Revive()
		s.state, s.private = s.stack().state, nil
		s.mustApply(config)
		s.mustBeSettled(config)
	})
}

func TestStackWithANodeStaysThere(t *testing.T) {
	t.Parallel()
	s := newShop(t, incustest.WithMembers("m1", "m2", "m3"))
	says(t, s.apply(with(s.config, "node", "m9")), "Change refused", "one of m1, m2, m3")
	s.config = with(s.config, "node", "m2")
	s.mustApply(s.config)
	s.mustApply(s.tag("1.1.0"))
	says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back", badVersion)
	s.holds("1.0.0 1.1.0")
	s.mustBeSettled(s.tag("1.1.0"))
	s.resolves("shop-web", "db", "shop-db")
	for _, i := range s.incus.Instances() {
		if i.Location != "m2" || i.Config["cluster.evacuate"] != "stop" {
			t.Errorf("%s is on %s, and an evacuation would %q it", i.Name, i.Location, i.Config["cluster.evacuate"])
		}
	}
}

// resolves fails unless a name leads an instance to exactly these.
func (w *world) resolves(from, name string, want ...string) {
	w.t.Helper()
	if got := w.incus.Resolve(from, name); !slices.Equal(got, want) {
		w.t.Errorf("%s finds %v as %s, want %v", from, got, name, want)
	}
}

// runs fails unless these services run on nodes that are online, each written as INSTANCE@NODE.
func (w *world) runs(want string) {
	w.t.Helper()
	var got []string
	for _, i := range w.incus.Instances() {
		if i.Running() && i.Config[app.KeyStack] != "" {
			got = append(got, i.Name+"@"+i.Location)
		}
	}
	if strings.Join(got, " ") != want {
		w.t.Errorf("it runs %s, want %s", got, want)
	}
}

// stores fails unless the volumes with some text in their names are these, each written as NAME@NODE. A name ends before its time.
func (w *world) stores(part, want string) {
	w.t.Helper()
	var got []string
	for _, v := range w.incus.Volumes() {
		if strings.Contains(v.Name, part) && v.Config[app.KeyLog] == "" {
			got = append(got, regexp.MustCompile(`-\d{8}-\d{6}$`).ReplaceAllString(v.Name, "")+"@"+v.Location)
		}
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		w.t.Errorf("it has the volumes %s, want %s", got, want)
	}
}
