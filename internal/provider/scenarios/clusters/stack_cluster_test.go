package clusters_test

import (
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestAppOnAnotherNodeCanNotUseAServiceAsItsUpstream(t *testing.T) {
	t.Parallel()
	s := NewShop(t, incustest.WithMembers("m1", "m2"), incustest.WithGroup("beside", "m2"))
	s.MustApply(With(s.Config, "node", "m2"))
	client := Counted(1, Values{"upstreams": Values{"db": Values{"app": "shop-db"}}})
	Says(t, s.App().Apply(client), "Change refused", "only instances on node m2 reach")
	s.App().MustApply(With(client, "cluster_group", "beside"))
}

func TestStackIsCreatedAfterAKillWhileItsNetworkWasPending(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewShop(t, incustest.WithMembers("m1", "m2", "m3"))
		s.Configure(Values{"lock_timeout": "2m"})
		config := With(s.Config, "node", "m2")
		s.Incus.Kill(2, incustest.To(http.MethodPost, "/1.0/networks"), true)
		Says(t, s.Apply(config), "Server is not reachable")
		s.Incus.Revive()
		s.State, s.Private = s.Stack().State, nil
		s.MustApply(config)
		s.MustBeSettled(config)
	})
}

func TestStackWithANodeStaysThere(t *testing.T) {
	t.Parallel()
	s := NewShop(t, incustest.WithMembers("m1", "m2", "m3"))
	Says(t, s.Apply(With(s.Config, "node", "m9")), "Change refused", "one of m1, m2, m3")
	s.Config = With(s.Config, "node", "m2")
	s.MustApply(s.Config)
	s.MustApply(s.Tag("1.1.0"))
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", BadVersion)
	s.Holds("1.0.0 1.1.0")
	s.MustBeSettled(s.Tag("1.1.0"))
	s.Resolves("shop-web", "db", "shop-db")
	for _, i := range s.Incus.Instances() {
		if i.Location != "m2" || i.Config["cluster.evacuate"] != "stop" {
			t.Errorf("%s is on %s, and an evacuation would %q it", i.Name, i.Location, i.Config["cluster.evacuate"])
		}
	}
}
