package workload

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestWhenANewNameIsRefused(t *testing.T) {
	type state = retained.RenamingState
	one := []volume.Stored{{}}
	running := []string{"web-g0"}

	for _, c := range []struct {
		what               string
		state              state
		replaces, consents bool
		want               string
	}{
		{what: "no data", state: state{OldInstances: running}, consents: true},
		{what: "only a history", state: state{HasHistory: true}, replaces: true},
		{what: "a history that is in use", state: state{HasHistory: true, OldInstances: running}, consents: true, want: "still runs"},
		{what: "no renamed_from", state: state{ToRename: one}, replaces: true, want: "it would start with empty volumes"},
		{what: "a replacement", state: state{ToRename: one, OldInstances: running}, replaces: true, consents: true},
		{what: "after a destroy", state: state{ToRename: one}, consents: true},
		{what: "beside the old one", state: state{ToRename: one, OldInstances: running}, consents: true, want: "still runs"},
		{what: "shared volumes", state: state{SharedFolder: "/mnt/default/web"}, replaces: true, consents: true, want: "rename that folder"},
		{what: "shared volumes that are in use", state: state{
			SharedFolder: "/mnt/web", HasHistory: true, OldInstances: running,
		}, consents: true, want: "still runs"},
		{what: "an obstacle", state: state{ToRename: one, Obstacle: "instance blog exists"}, consents: true, want: "instance blog exists."},
		{what: "both names have data", state: state{ToRename: one, Conflicting: one}, replaces: true, consents: true, want: "the earlier data of this name"},
		{what: "renamed_from is left over", state: state{ToRename: one, Conflicting: one, OldInstances: running}, consents: true},
	} {
		got := whyNotRenamed(retained.Renaming{From: "web", To: "blog"}, c.state, c.replaces, c.consents)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.what, got, c.want)
		}
	}
}

func TestWhichNewNameGetsTheData(t *testing.T) {
	type state = retained.RenamingState
	one, doomed := []volume.Stored{{}}, []string{"web-0-cache"}

	for _, c := range []struct {
		what      string
		wish      renameRequest
		state     state
		takesData bool
		says      string
	}{
		{"with renamed_from", renameRequest{destroysOld: true, isConfirmed: true}, state{ToRename: one}, true, ""},
		{"without it", renameRequest{destroysOld: true}, state{ToRename: one}, false, "it would start with empty volumes"},
		{"no data", renameRequest{isConfirmed: true}, state{}, false, ""},
		{"only a history, which is not asked for", renameRequest{}, state{HasHistory: true}, false, ""},
		{"an empty start", renameRequest{startsEmpty: true}, state{ToRename: one}, false, "which are kept"},
		{"an empty start without data", renameRequest{startsEmpty: true}, state{}, false, ""},
		{
			"a volume without retain", renameRequest{destroysOld: true, isConfirmed: true}, state{ToRename: one, NotRetained: doomed},
			true, "which the destroy deletes",
		},
		{"such a volume without a destroy", renameRequest{isConfirmed: true}, state{ToRename: one, NotRetained: doomed}, true, ""},
	} {
		takesData, diags := c.wish.decide("App", retained.Renaming{From: "web", To: "blog"}, c.state)
		if takesData != c.takesData || (len(diags) == 0) != (c.says == "") || !strings.Contains(fmt.Sprint(diags), c.says) {
			t.Errorf("%s: got %t, %v", c.what, takesData, diags)
		}
	}
}

func TestAClusterKeepsItsName(t *testing.T) {
	for class, isRefused := range map[app.Class]bool{app.QuorumMember: true, app.ExclusiveHolder: false} {
		if got := checkRenamedClass("App", "blog", class); got.HasError() != isRefused {
			t.Errorf("%v: got %v", class, got)
		}
	}
}
