package rollout_test

import (
	"bytes"
	"cmp"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// toPool configures the pool "fast" for the App's volume, or the default pool if moved is false.
func (s *sim) toPool(moved bool) {
	pool := incustest.DefaultPool
	if moved {
		pool = "fast"
	}
	s.Desired.App.Volumes[0].Pool = pool
}

// toNode configures the node m2 for the App, or m1 if moved is false.
func (s *sim) toNode(moved bool) {
	was := s.Desired.Node
	s.Desired.Node = "m1"
	if moved {
		s.Desired.Node = "m2"
	}
	s.Desired.Prior.Node = cmp.Or(was, s.Desired.Node)
}

// relocation is a recreate update that moves the data to another pool or node.
type relocation struct {
	name     string
	prepare  func(s *sim)
	to       func(s *sim, moved bool) // configures the new place, or the old one
	old, new string                   // expected states
}

func (k relocation) ready(s *sim) {
	k.prepare(s)
	k.to(s, false)
	s.MustCreate()
	s.Fill("precious")
}

func (k relocation) run(version string) func(s *sim) (inventory.App, error) {
	return func(s *sim) (inventory.App, error) {
		k.to(s, true)
		result, err := s.Upgrade(version)
		return result.App, err
	}
}

func (k relocation) again(version string, moved bool) func(s *sim, _ bool) error {
	return func(s *sim, _ bool) error {
		k.to(s, moved)
		s.Desired.Prior.Node = "" // state gets the new node only after a successful apply
		_, err := s.Upgrade(version)
		return err
	}
}

func (k relocation) scenarios() []scenario {
	return []scenario{
		{k.name, k.ready, k.run("1.1.0"), k.again("1.1.0", true), k.new},
		{k.name + ", reversed by the next apply", k.ready, k.run("1.1.0"), k.again("1.0.0", false), ""},
	}
}

// TestEveryCallOfAMoveToAnotherPoolMayFail is TestEveryCallMayFail for updates that move the data to another pool. At the end,
// the data must exist exactly once.
func TestEveryCallOfAMoveToAnotherPoolMayFail(t *testing.T) {
	k := relocation{"App", (*sim).Exclusive, (*sim).toPool, "web active 1.0.0 Running → nothing", "web active 1.1.0 Running → nothing"}
	everyCall(t, append(k.scenarios(),
		scenario{k.name + ", failing version that damages the data, then the old version and pool", k.ready, k.run("2.0.0"), k.again("1.0.0", false), k.old},
	), incustest.WithPool("fast", "btrfs"))
}

// TestEveryCallOfAMoveToAnotherNodeMayFail is TestEveryCallMayFail for updates that move an instance with a fixed name, and its
// data, to another node.
func TestEveryCallOfAMoveToAnotherNodeMayFail(t *testing.T) {
	k := relocation{"machine", (*sim).ExclusiveMachine, (*sim).toNode, "web active 1.0.0 Running → nothing", "web active 1.1.0 Running → nothing"}
	everyCall(t, append(k.scenarios(),
		scenario{k.name + ", failing version that damages the data, then a good version on the new node", k.ready, k.run("2.0.0"), k.again("1.1.0", true), k.new},
	), incustest.WithMembers("m1", "m2"))
}

func TestRepeatedRollbackOfAMoveLeavesNoCopyWithoutAWord(t *testing.T) {
	t.Parallel()
	k := relocation{"App", (*sim).Exclusive, (*sim).toPool, "web active 1.0.0 Running → nothing", "web active 1.1.0 Running → nothing"}
	sc := scenario{"failing version, then the old one", k.ready, k.run("2.0.0"), k.again("1.0.0", false), k.old}
	for what, calls := range map[string]incustest.Match{
		"the copy": func(r incustest.Request) bool { return bytes.Contains(r.Body, []byte("before a rollback")) },
		"the deletion of the snapshot": func(r incustest.Request) bool {
			return r.Method == http.MethodDelete && strings.Contains(r.Path, "/snapshots/web-failed-")
		},
	} {
		for _, f := range []fault{failsWithError, losesResponse} {
			synctest.Test(t, func(t *testing.T) {
				if !sc.prepared(t, incustest.WithPool("fast", "btrfs")).runWithFault(sc, calls, f, 1, new(int)) {
					t.Errorf("the rollback has not requested %s", what)
				}
			})
		}
	}
}
