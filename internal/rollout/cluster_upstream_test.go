package rollout_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// votingUpstream runs a test on an App whose replicas form a cluster. Another App, with two proxies, uses it as an upstream.
func votingUpstream(t *testing.T, replicas int, test func(t *testing.T, s *sim)) {
	t.Helper()
	votingCluster(t, replicas, func(t *testing.T, s *sim) {
		s.Quorum.Leader = "web-2-g0"
		s.MustProxy(s.Proxy("proxy", "web"))
		s.CheckProxies("before")
		test(t, s)
		s.CheckProxies("afterwards")
	})
}

func TestProxyFollowsClusterOneByOne(t *testing.T) {
	votingUpstream(t, 3, func(t *testing.T, s *sim) {
		s.Must(s.Upgrade("1.1.0"))
		s.Expect("after the upgrade", clusterNew)
	})
}

func TestProxyFollowsPartlyUpdatedCluster(t *testing.T) {
	for _, verb := range []string{"promote", "join"} {
		t.Run(verb, func(t *testing.T) {
			votingUpstream(t, 3, func(t *testing.T, s *sim) {
				s.Quorum.Fail = func(at, instance string) error {
					if at == verb && instance == "web-1-g1" {
						return errors.New("not in sync")
					}
					return nil
				}
				s.Fails(s.Upgrade("1.1.0")).Because("not in sync")
				s.Expect("afterwards", "web-0-g1 active 1.1.0 Running; web-1-g0 active 1.0.0 Running; web-2-g0 active 1.0.0 Running → nothing")
			})
		})
	}
}

func TestProxyStopsUsingMembersBeforeTheyLeave(t *testing.T) {
	votingUpstream(t, 5, func(t *testing.T, s *sim) {
		s.Scaled(3)
		s.Must(s.Upgrade("1.0.0"))
		s.Expect("afterwards", clusterOld)
	})
}

// Before each promotion, the proxies must use both the old and the new instance.
func TestProxyUsesBothMembersDuringSwitchover(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.Quorum.TypeClass = app.Asymmetric
		s.Clustered(2)
		s.MustCreate()
		s.Quorum.Guard, s.Quorum.Leader = true, "web-0-g0"
		s.MustProxy(s.Proxy("proxy", "web"))
		var seen []string
		s.Quorum.Watch = func(verb, instance string) {
			for _, proxy := range s.Serving() {
				seen = append(seen, fmt.Sprintf("%s %s: %v", verb, instance, s.UsedBy(proxy)))
			}
		}
		s.Must(s.Upgrade("1.1.0"))
		want := []string{
			"promote web-1-g1: [web-0-g0 web-1-g0 web-1-g1]", "promote web-1-g1: [web-0-g0 web-1-g0 web-1-g1]",
			"promote web-0-g1: [web-0-g0 web-0-g1 web-1-g1]", "promote web-0-g1: [web-0-g0 web-0-g1 web-1-g1]",
		}
		if !slices.Equal(seen, want) {
			t.Errorf("before the promotions, the proxies used\n%q, want\n%q", seen, want)
		}
		s.CheckProxies("afterwards")
	})
}
