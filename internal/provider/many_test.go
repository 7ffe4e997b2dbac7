package provider_test

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// TestPlanOfManyAppsNeedsFewRequests refreshes and plans 30 Apps like the Terraform CLI, ten at a time. Each list of instances takes 100 ms.
func TestPlanOfManyAppsNeedsFewRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := NewWorld(t)
		apps, configs := make([]*TestResource, 12), make([]Values, 12)
		each := func(do func(r *TestResource, config Values)) {
			var group errgroup.Group
			group.SetLimit(10)
			for n, r := range apps {
				group.Go(func() error { do(r, configs[n]); return nil })
			}
			_ = group.Wait()
		}
		for n := range apps {
			apps[n] = w.App()
			configs[n] = Values{
				"name": fmt.Sprintf("app%d", n), "type": "generic-stateless", "image": "web/1.0.0", "replicas": 1,
				"health": Values{"exec": Values{"command": []any{"healthy"}}},
			}
		}
		each((*TestResource).MustApply)
		w.Incus.Meanwhile(0, incustest.To(http.MethodGet, "/1.0/instances"), func(context.Context) bool {
			time.Sleep(100 * time.Millisecond)
			return true
		})
		w.NextCommand()
		w.OneCommand = true
		w.Incus.ResetRequests()
		each((*TestResource).MustBeSettled)
		if requests := len(w.Incus.Requests()); requests > 3 {
			t.Errorf("the plan of %d Apps sent %d requests, want one list of instances, one of forwards, and the usage of the pool", len(apps), requests)
		}
	})
}

// cost is what a command has asked of the server.
type cost struct {
	requests, instanceLists, networkReads, networkWrites, lockWrites int
	listed                                                           int // objects in all lists
}

// budgets has the highest costs in the larger home. Services change at the same time, so the first two figures have some room.
// A new stack writes each of its two bridges and ACLs once, then the bridge and the ACL of its hub, and the roster.
// In the project of the locks, it writes its own lock, that of the networks twice, and its history.
var budgets = map[string]cost{
	"create all":            {requests: 1600, instanceLists: 106, networkReads: 199, networkWrites: 62, lockWrites: 36},
	"add one":               {requests: 185, instanceLists: 13, networkReads: 23, networkWrites: 7, lockWrites: 4},
	"add one with a subnet": {requests: 193, instanceLists: 13, networkReads: 26, networkWrites: 7, lockWrites: 4},
	"update one":            {requests: 220, instanceLists: 15, networkReads: 11, networkWrites: 0, lockWrites: 1},
	"destroy one":           {requests: 100, instanceLists: 8, networkReads: 12, networkWrites: 7, lockWrites: 2},
	"plan all":              {requests: 70, instanceLists: 1, networkReads: 34, networkWrites: 0, lockWrites: 0},
}

func (c cost) exceeds(budget cost) bool {
	return c.requests > budget.requests || c.instanceLists > budget.instanceLists || c.networkReads > budget.networkReads ||
		c.networkWrites > budget.networkWrites || c.lockWrites > budget.lockWrites
}

func costSoFar(server *incustest.Server) cost {
	readsNetwork := func(r incustest.Request) bool {
		return !r.Mutating() && slices.Contains([]string{"/1.0/networks", "/1.0/network-acls"}, path.Dir(r.Path))
	}
	takesLock := func(r incustest.Request) bool {
		return r.Method == http.MethodPost && r.Query.Get("project") == lease.DefaultProject
	}
	return cost{
		requests: len(server.Requests()), instanceLists: server.Count(incustest.To(http.MethodGet, "/1.0/instances")), listed: server.Listed(),
		networkReads: server.Count(readsNetwork), networkWrites: server.Count(ChangesNetwork), lockWrites: server.Count(takesLock),
	}
}

// costsInAHome returns the costs of some commands on a server with a proxy and some stacks behind it.
func costsInAHome(t *testing.T, size int) map[string]cost {
	door := NewShop(t)
	door.PlansOnce = true
	door.Compose(DoorFile)
	stacks := make([]*Shop, size+1)
	for n := range stacks {
		stacks[n] = door.Beside(fmt.Sprint("stack", n), BehindDoor) // their bridges differ only in the hash
	}

	costs := map[string]cost{}
	measure := func(command string, do func()) {
		door.NextCommand()
		door.Incus.ResetRequests()
		do()
		costs[command] = costSoFar(door.Incus)
		if door.Incus.Count(isSlowList) > 0 {
			t.Errorf("%s has listed all networks, ACLs or volumes with their users", command)
		}
	}
	measure("create all", func() {
		door.MustApply(door.Config)
		for _, s := range stacks[:size] {
			s.MustApply(s.Config)
		}
	})
	last := stacks[size]
	measure("add one", func() { last.MustApply(last.Config) })
	measure("update one", func() { last.MustApply(last.Tag("1.1.0")) })
	measure("destroy one", func() { last.MustNot("destroy", last.Destroy()) })
	chosen := door.Beside("chosen", BehindDoor)
	measure("add one with a subnet", func() { chosen.MustApply(With(chosen.Config, "subnet", "172.30.6.0/24")) })
	measure("plan all", func() {
		door.OneCommand = true
		for _, s := range stacks[:size] {
			s.MustBeSettled(s.Config)
		}
	})
	return costs
}

// isSlowList matches the lists for which Incus reads all instances once for each object.
func isSlowList(r incustest.Request) bool {
	return slices.Contains([]string{"networks", "network-acls", "custom"}, path.Base(r.Path)) && r.Query.Has("recursion")
}

func TestCommandsGrowNoFasterThanTheHome(t *testing.T) {
	t.Parallel()
	const small, large = 2, 8
	costs := map[int]map[string]cost{}
	for _, size := range []int{small, large} {
		synctest.Test(t, func(t *testing.T) { costs[size] = costsInAHome(t, size) })
	}

	for command, few := range costs[small] {
		many := costs[large][command]
		t.Logf("%s: %+v with %d stacks, and %+v with %d", command, few, small, many, large)
		if many.exceeds(budgets[command]) {
			t.Errorf("%s costs more than %+v", command, budgets[command])
		}
		if command == "create all" {
			continue
		}

		mostRequests := few.requests + few.requests/10         // reads at the same time may or may not share a request
		if command == "plan all" || command == "destroy one" { // before it deletes an image, it reads the snapshots of all volumes
			mostRequests = few.requests * large / small
		}
		if many.requests > mostRequests || many.listed > few.listed*large/small || many.networkWrites != few.networkWrites {
			t.Errorf("%s grows too fast", command)
		}
	}
}

func TestNoFileIsUploadedInTheDowntime(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Compose(BehindDoor)
	s.MustApply(s.Config)
	s.Incus.ResetRequests()
	s.MustApply(s.Tag("1.1.0"))

	var writes []string
	for _, r := range s.Incus.Requests() {
		kind := path.Base(r.Path)
		if r.Mutating() && strings.HasPrefix(r.Path, "/1.0/instances/shop-web") && slices.Contains([]string{"files", "snapshots", "state"}, kind) {
			writes = append(writes, kind)
		}
	}
	if got := strings.Join(slices.Compact(writes), " "); got != "files snapshots state" {
		t.Errorf("the update writes %q, want the files, the snapshot that ends their server, and then the stop and the start", got)
	}
	if s.Incus.CountInstanceSnapshots() > 0 {
		t.Error("that snapshot is left")
	}
}

func TestBootWaitsNoLongerWithMoreStacks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, bootWaitsNoLongerWithMoreStacks) // a delay follows from the time of a start, which must not depend on the machine's load
}

func bootWaitsNoLongerWithMoreStacks(t *testing.T) {
	first := NewShop(t)
	var stacks []*Shop
	for n := range 4 {
		s := first.Beside(fmt.Sprint("stack", n), "services: {web: {SERVICE, depends_on: [db]}, db: {SERVICE}}")
		s.MustApply(s.Config)
		stacks = append(stacks, s)
	}
	waitsAfter := func(want ...string) {
		t.Helper()
		var got []string
		for _, i := range first.Incus.Instances() {
			if i.Running() && i.Config["boot.autostart.delay"] != "" {
				got = append(got, i.Name)
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("a boot waits after %q, want %q", got, want)
		}
	}

	waitsAfter("stack2-db", "stack3-db")
	first.MustNot("destroy", stacks[3].Destroy())
	waitsAfter("stack1-db", "stack2-db")
	stacks[2].MustApply(With(stacks[2].Config, "running", false))
	waitsAfter("stack0-db", "stack1-db")
	stacks[2].MustApply(stacks[2].Config)
	waitsAfter("stack1-db", "stack2-db")
	stacks[0].MustBeSettled(stacks[0].Config)
}
