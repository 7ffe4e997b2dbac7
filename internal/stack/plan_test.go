package stack

import (
	"reflect"
	"strings"
	"testing"

	"github.com/huandu/go-clone"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Terraform plans twice, and a plan with unknown values does so on one PrivateState.
func TestPlanningAndInspectingChangeNoneOfTheirInputs(t *testing.T) {
	follows := func(a *Arguments) {
		a.FollowTags = true
		a.Follow.Retry = "today"
	}
	known := applied(draftOf(t, shop, follows))
	rejected := &follow.Rejection{Build: follow.Build{Digest: "sha256:b"}}
	known.ImageTags = map[string]*follow.Record{
		known.Services["shop-clock"].Image: {Running: follow.Build{Digest: "sha256:a"}, Latest: rejected.Build, Rejected: rejected},
	}
	draft := draftOf(t, strings.Replace(shop, "{ZONE: a}", "{ZONE: a}, volumes: [db:/data]", 1), follows)
	knownBefore, draftBefore := clone.Clone(known), clone.Clone(draft)

	change := draft.Plan(&Prior{Applied: true}, known)
	changeBefore := clone.Clone(change)

	client := incustest.New().Client(t)
	kept := incus.StorageVolume{Name: "shop-old", Config: map[string]string{app.KeyStack: "shop", app.KeyVolume: "old", app.KeyDockerName: "old"}}
	if err := client.CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, kept); err != nil {
		t.Fatal(err)
	}
	engine := &rollout.Engine{Incus: client, Clock: retry.SystemClock{}, Locks: &rollout.Locks{}}
	work, err := change.Inspect(t.Context(), engine, client)
	if err != nil || len(work.Deployment.Services) != 3 {
		t.Fatalf("it has %d requests (%v)", len(work.Deployment.Services), err)
	}
	_, _ = work.OnRestoredData(t.Context(), engine, func(want plan.Request) plan.Request { // no registry has its images
		want.Expected.Digest = "sha256:c"
		return want
	})

	after := known
	after.RecordApply(t.Context(), change, true, nil)

	if after.ImageTags[known.Services["shop-clock"].Image].Rejected != nil {
		t.Error("the apply has not forgotten the build that it was to try again")
	}
	for what, pair := range map[string][2]any{"memory": {known, knownBefore}, "draft": {draft, draftBefore}, "change": {change, changeBefore}} {
		if !reflect.DeepEqual(pair[0], pair[1]) {
			t.Errorf("the %s has changed", what)
		}
	}
}
