package restore

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func TestWhichBuildAPlanExpectsToBeNew(t *testing.T) {
	running := &inventory.Instance{Tags: app.Tags{Image: "files", Digest: "old"}}
	for _, c := range []struct {
		expected App
		isNew    bool
	}{
		{App{}, true},
		{App{Digest: "old"}, false},
		{App{Digest: "new"}, true},
		{App{Fingerprint: "files"}, false},
		{App{Fingerprint: "files", Digest: "new"}, true},
		{App{Fingerprint: "other files"}, true},
	} {
		if got := expectsOtherBuild(c.expected, running); got != c.isNew {
			t.Errorf("%+v: got %t", c.expected, got)
		}
	}
}

func TestWhichSurplusRestorePointAnApplyDeletes(t *testing.T) {
	update := Pruning{changes: []PlannedApp{{}}, keptNames: []string{"unnamed"}}
	back := Pruning{changes: []PlannedApp{{Plan: plan.Plan{RestorePoint: "shop-g0"}}}}
	for _, c := range []struct {
		what      string
		pruning   Pruning
		point     Point
		succeeded bool
		deleted   bool
	}{
		{"after an update", update, point("shop-g1", Update), true, true},
		{"after a failure", update, point("shop-g1", Update), false, false},
		{"after a return", back, point("shop-g1", Update), true, false},
		{"one that the plan has not named", update, point("unnamed", Failed), true, false},
		{"that of a failure, after another one", update, point("shop-failed", Failed), false, true},
		{"that of a failure, after a return", back, point("shop-failed", Failed), true, true},
	} {
		if got := c.pruning.mayDelete(c.point, c.succeeded); got != c.deleted {
			t.Errorf("%s: it is deleted: %t", c.what, got)
		}
	}
}

func TestWhichDataOfAnInterruptedUpdateIsKept(t *testing.T) {
	for _, c := range []struct {
		what     string
		volume   Volume
		unwanted bool
		kept     bool
	}{
		{"a volume that is restored", Volume{Name: "a"}, false, true},
		{"a copy that is deleted", Volume{Name: "b", isMovedCopy: true}, false, true},
		{"a volume that stays as it is", Volume{Name: "b"}, false, false},
		{"one that a destroy deletes", Volume{Name: "a"}, true, false},
	} {
		if got := point("shop-g0", Update, "a").rollbackDiscards(c.volume, c.unwanted); got != c.kept {
			t.Errorf("%s: it is kept: %t", c.what, got)
		}
	}
}
