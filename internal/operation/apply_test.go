package operation

import (
	"context"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

func TestWhichPhasesRun(t *testing.T) {
	ofApp := Goal{App: &plan.Request{}}
	ofStack := Goal{Stack: &stack.Work{}}
	onCluster := Goal{Stack: &stack.Work{Move: &move.Move{}}}
	for _, c := range []struct {
		what    string
		request Goal
		fails   string
		want    string
	}{
		{"an App", ofApp, "", "first tidy last"},
		{"a stack", ofStack, "", "first network tidy last"},
		{"a stack on a cluster", onCluster, "", "first network move tidy last"},
		{"after a failure", onCluster, "network", "first network tidy"},
	} {
		var taken []string
		noting := func(name string) func(context.Context, *operation) error {
			return func(context.Context, *operation) error {
				taken = append(taken, name)
				if name == c.fails {
					return rollout.ErrGate
				}
				return nil
			}
		}

		err := (&operation{Goal: c.request}).runPhases(t.Context(), []phase{
			{run: noting("first")}, {run: noting("network"), scope: stacks}, {run: noting("move"), scope: clusterStacks},
			{run: noting("tidy"), afterFailure: true}, {run: noting("last")},
		})

		if got := strings.Join(taken, " "); got != c.want || (err != nil) != (c.fails != "") {
			t.Errorf("%s: it takes %s, and ends with %v", c.what, got, err)
		}
	}
}

var running = inventory.App{Replicas: map[string]*inventory.Replica{"0": {Active: &inventory.Instance{}}}}

func TestWhenAnAbandonedCopyMayStartAgain(t *testing.T) {
	started := []rollout.Result{{Begun: true, App: running}}
	for _, c := range []struct {
		what     string
		lostData bool
		results  []rollout.Result
		err      error
		want     bool
	}{
		{"after a success", true, []rollout.Result{{}}, nil, false},
		{"after the loss of the lock", true, nil, lease.ErrLost, false},
		{"if the apply has failed before its rollout", false, nil, rollout.ErrImage, true},
		{"if the data is on a node that runs", false, started, rollout.ErrRolledBack, false},
		{"if the start on the restored data was rolled back", true, started, rollout.ErrRolledBack, true},
		{"if its instances are kept", true, started, rollout.ErrGate, false},
		{"if it has left no instance", true, []rollout.Result{{Begun: true}}, rollout.ErrGate, true},
		{"if it has not begun", true, []rollout.Result{{App: running}}, rollout.ErrImage, true},
	} {
		o := &operation{Report: Report{Results: c.results, Err: c.err}}
		o.Backup.HasLostDataNode = c.lostData
		if got := o.needsAbandonedInstances(); got != c.want {
			t.Errorf("%s: it may start: %t", c.what, got)
		}
	}
}

func TestWhenAnApplyDeletesWhatItsStackNoLongerNeeds(t *testing.T) {
	for _, c := range []struct {
		what  string
		links *deploy.Links
		err   error
		want  bool
	}{
		{"after a rollback", &deploy.Links{}, rollout.ErrRolledBack, true},
		{"after a failed restore", nil, rollout.ErrImage, false},
		{"while another apply has the lock", &deploy.Links{}, lease.ErrLost, false},
	} {
		if got := (&operation{links: c.links, Report: Report{Err: c.err}}).mayCleanUp(); got != c.want {
			t.Errorf("%s: it deletes: %t", c.what, got)
		}
	}
}

func TestWhichPlanNamesDataThatNoRollbackRestores(t *testing.T) {
	folder := map[string]map[string]string{"data": {"type": "disk", "source": "/srv/data", "path": "/data"}}
	replaces := plan.Plan{Tasks: []plan.Task{{Action: plan.Replace}}}
	for _, c := range []struct {
		what string
		plan plan.Plan
		edit func(*plan.Request)
		want string
	}{
		{"a return", plan.Plan{Joint: true, RestorePoint: "shop-g0"}, nil, "the restore point lacks folder /srv/data"},
		{"an update", replaces, nil, ""},
		{"a return without a folder", plan.Plan{Joint: true, RestorePoint: "shop-g0"}, func(r *plan.Request) { r.App.Devices = nil }, ""},
		{"a return with other clients", plan.Plan{Joint: true, RestorePoint: "shop-g0"}, func(r *plan.Request) {
			r.RootDisk, r.Neighbours.Clients = plan.ResetDisk, []string{"blog/web"}
		}, "these clients have written since the restore point: blog/web"},
	} {
		a := rollout.Planned{Plan: c.plan}
		a.Want.App.Devices = folder
		if c.edit != nil {
			c.edit(&a.Want)
		}

		got := ""
		for _, p := range returnWarnings([]rollout.Planned{a}) {
			got += p.Err.Error()
		}
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: it says %q", c.what, got)
		}
	}
}
