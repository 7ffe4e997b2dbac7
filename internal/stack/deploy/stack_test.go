package deploy

import (
	"reflect"
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
)

func TestNetworkAfterAnApply(t *testing.T) {
	before, after := network.Layout{{App: "before"}}, network.Layout{{App: "after"}}
	running := inventory.App{Replicas: map[string]*inventory.Replica{"0": {Active: &inventory.Instance{}}}}
	begun := []rollout.Result{{App: running, Begun: true}}
	for _, c := range []struct {
		what    string
		former  network.Layout
		results []rollout.Result
		outcome error
		want    network.Layout
	}{
		{"a success leaves the new one", before, begun, nil, after},
		{"a rollback leaves the former one", before, begun, rollout.ErrRolledBack, before},
		{"so does a failure before the rollout", before, nil, rollout.ErrImage, before},
		{"and one that the rollout refuses", before, []rollout.Result{{App: running}}, rollout.ErrImage, before},
		{"a rollback that has failed leaves both", before, begun, rollout.ErrRollbackFailed, slices.Concat(after, before)},
		{"a creation without instances deletes it", nil, []rollout.Result{{Begun: true}}, rollout.ErrGate, nil},
		{"a creation whose instances are kept leaves it", nil, begun, rollout.ErrGate, after},
		{"so does one that finds the instances of an interrupted one", nil, []rollout.Result{{App: running}}, rollout.ErrImage, after},
	} {
		if got := (Stack{Layout: after, FormerLayout: c.former}).layoutAfter(c.results, c.outcome); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %v", c.what, got)
		}
	}
}

func TestNetworkStaysBesideAnAbandonedCopy(t *testing.T) {
	s := Stack{Layout: network.Layout{{App: "after"}}, IsFormerPartial: true}
	if got := s.layoutAfter(nil, rollout.ErrImage); len(got) != 1 {
		t.Errorf("got %v", got)
	}
}
