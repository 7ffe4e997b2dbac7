package deploy

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/links"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
)

func TestWhichNodesNeedALink(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what, has, used, kept, want string
	}{
		{what: "a stack on one node", has: "tunnel", used: "m1"},
		{what: "with replicas there", has: "tunnel names", used: "m1", want: "m1"},
		{what: "on two nodes", has: "tunnel", used: "m1 m3", want: "m1 m3"},
		{what: "with clients anywhere", has: "tunnel clients", used: "m1", want: "m1 m2 m3"},
		{what: "with a link that stays", has: "tunnel", used: "m1", kept: "m2", want: "m1 m2"},
		{what: "with only a link that stays", has: "tunnel", used: "m1", kept: "m1", want: "m1"},
		{what: "pinned, with replicas", has: "names clients", used: "m2", kept: "m3", want: "m2"},
	} {
		shared := &network.Link{}
		bridge := network.Addressed{Addressing: network.Addressing{Link: shared}}
		if strings.Contains(c.has, "tunnel") {
			shared.Nodes = map[string]network.LinkNode{"m1": {}, "m2": {}, "m3": {}}
		}
		if strings.Contains(c.has, "names") {
			bridge.PooledNames = map[string]string{"web": "shop-web"}
		}
		var sites []*linkCandidate
		for _, name := range []string{"m1", "m2", "m3", "joined"} {
			s := &linkCandidate{Placement: &links.Placement{Bridge: bridge, Node: fleet.Node{Name: name}, Clustered: true}}
			s.hasReplica = strings.Contains(c.used, name)
			s.mustBeKept = strings.Contains(c.kept, name)
			sites = append(sites, s)
		}

		var got []string
		for _, s := range selectNeededLinks(sites, strings.Contains(c.has, "clients")) {
			got = append(got, s.Node.Name)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s has links on %v, want %q", c.what, got, c.want)
		}
	}
}
