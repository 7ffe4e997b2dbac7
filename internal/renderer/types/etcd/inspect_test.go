package etcd

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func TestInspect(t *testing.T) {
	for name, row := range map[string]struct {
		fault        func(s *stage)
		outage, risk string
		healthy      int
	}{
		"no fault":    {fault: func(*stage) {}, healthy: 3},
		"no space":    {fault: func(s *stage) { s.alarms = []string{"memberID:1 alarm:NOSPACE "} }, outage: "etcdctl defrag --cluster"},
		"corruption":  {fault: func(s *stage) { s.alarms = []string{"memberID:1 alarm:CORRUPT "} }, outage: "the alarm CORRUPT"},
		"nearly full": {fault: func(s *stage) { s.size = defaultQuota / 10 * 9 }, risk: "more than 80%", healthy: 3},
		"a foreign voter": {fault: func(s *stage) {
			s.members = append(s.members, &pb.Member{ID: 0xabc, Name: "other", PeerURLs: []string{"http://10.9.9.9:2380"}})
		}, risk: "etcdctl member remove abc", healthy: 3},
		"authentication": {fault: func(s *stage) { s.anonymous = true }, healthy: 3},
		"authentication, and a member that is down": {fault: func(s *stage) {
			s.anonymous, s.hosts[s.peers[2].Instance].down = true, true
		}, healthy: 2},
		"authentication without a quorum": {fault: func(s *stage) { s.anonymous, s.unread = true, true }, outage: "can't read"},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, s *stage) {
				s.set(func() { row.fault(s) })
				found := Renderer{}.Inspect(t.Context(), s.clusterOf(s.peers[0]))

				if (found.Outage == nil) != (row.outage == "") || !strings.Contains(fmt.Sprint(found.Outage), row.outage) {
					t.Errorf("got the outage %v, want %q", found.Outage, row.outage)
				}
				if (len(found.Risks) == 0) != (row.risk == "") || !strings.Contains(fmt.Sprint(found.Risks), row.risk) {
					t.Errorf("got the risks %v, want %q", found.Risks, row.risk)
				}
				isSick := func(m renderer.Member) bool { return m.Condition != renderer.Healthy }
				if healthy := slices.DeleteFunc(slices.Collect(maps.Values(found.Members)), isSick); len(healthy) != row.healthy {
					t.Errorf("got the members %v, want %d healthy ones", found.Members, row.healthy)
				}
			})
		})
	}
}
