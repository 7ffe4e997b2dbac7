package rollout

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
)

func TestWhenARollbackKeepsTheDataThatItDiscards(t *testing.T) {
	mounts := func(local bool) map[string]inventory.Mount { return map[string]inventory.Mount{"data": {Local: local}} }
	var (
		waiting   = &inventory.Instance{Node: "m1", Suspended: true, Mounts: mounts(true)}
		stopping  = &inventory.Instance{Node: "m1", Mounts: mounts(true)}
		shared    = &inventory.Instance{Node: "m1", Suspended: true, Mounts: mounts(false)}
		candidate = &inventory.Instance{Node: "m1", Config: map[string]string{app.KeyStack: "shop"}}
		moved     = &inventory.Instance{Node: "m2", Config: candidate.Config}
		found     = restore.Point{Name: "web-found-1"}
	)
	for _, c := range []struct {
		what string
		swap swap
		kept bool
	}{
		{"clients may have written", swap{old: waiting, new: candidate, mayHaveClientWrites: true}, true},
		{"while the old instance is still stopping", swap{old: stopping, new: candidate, mayHaveClientWrites: true, requested: sentRequests{stop: true}}, true},
		{"an interrupted apply has left the instance", swap{old: waiting, new: candidate, isLeftover: true}, true},
		{"a first instance has found data", swap{new: candidate, foundDataPoint: found, isLeftover: true}, true},
		{"an App has moved", swap{old: waiting, new: &inventory.Instance{Node: "m2"}, mayHaveClientWrites: true}, true},
		{"a service has moved, on a shared pool", swap{old: shared, new: moved, mayHaveClientWrites: true}, true},

		{"no client can have written", swap{old: waiting, new: candidate}, false},
		{"the user wants it discarded", swap{userDiscards: true, old: waiting, new: candidate, mayHaveClientWrites: true}, false},
		{"there is no new instance", swap{old: waiting, isLeftover: true}, false},
		{"the old instance has never stopped", swap{old: stopping, new: candidate, foundDataPoint: found, isLeftover: true}, false},
		{"there are no volumes", swap{old: &inventory.Instance{Suspended: true}, new: candidate, mayHaveClientWrites: true}, false},
		{"a first instance has found nothing", swap{new: candidate, isLeftover: true}, false},
		{"a service has moved, whose stack keeps the copies", swap{old: waiting, new: moved, mayHaveClientWrites: true}, false},
	} {
		if got := c.swap.mustSaveFailedData(); got != c.kept {
			t.Errorf("%s: the data is kept: %t", c.what, got)
		}
	}
}

func TestWhichStagesARolloutTakes(t *testing.T) {
	for _, c := range []struct {
		what  string
		plan  plan.Plan
		stack plan.StackStrategy
		want  procedure
	}{
		{"an App on its own", plan.Plan{}, "", byReplica},
		{"a stack", plan.Plan{Joint: true}, plan.StackRecreate, jointWithRestorePoint},
		{"services without data", plan.Plan{Joint: true}, plan.StackReplace, jointWithoutData},
		{"a cluster that returns to a backup", plan.Plan{Former: []*inventory.Instance{{}}}, "", newClusterBesideOld},
		{"a major upgrade", plan.Plan{Strategy: plan.MajorUpgrade, Joint: true}, "", convertPrimary},
	} {
		g := &group{}
		g.add(&run{plan: c.plan, want: plan.Request{Stack: c.stack}})
		if got := procedureOf(g); &got.Start[0] != &c.want.Start[0] {
			t.Errorf("%s has other stages", c.what)
		}
	}
}
