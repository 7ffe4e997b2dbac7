package provider_test

import (
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestStackOnAClusterStaysOnItsNode(t *testing.T) {
	t.Parallel()
	s := newShop(t, incustest.WithMembers("m1", "m2", "m3"))
	says(t, s.apply(s.config), "Change refused", "Set node to")
	says(t, s.apply(with(s.config, "node", "m9")), "Change refused", "one of m1, m2, m3")
	s.config = with(s.config, "node", "m2")
	s.mustApply(s.config)
	s.mustApply(s.tag("1.1.0"))
	says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back")
	s.holds("1.0.0 1.1.0")
	s.mustBeSettled(s.tag("1.1.0"))
	for _, i := range s.incus.Instances() {
		if i.Location != "m2" || i.Config["cluster.evacuate"] != "stop" {
			t.Errorf("%s is on %s, and an evacuation would %q it", i.Name, i.Location, i.Config["cluster.evacuate"])
		}
	}
	moved := with(s.tag("1.1.0"), "node", "m3")
	says(t, s.apply(moved), "Change refused", `Set node = "m2"`)
	s.mustNot("destroy", s.destroy())
	says(t, s.stack().apply(moved), "Change refused", "volume shop-", "is on node m2")
}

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
