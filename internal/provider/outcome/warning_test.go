package outcome_test

import (
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
)

func TestWarningsWithTheSameTitleAreJoined(t *testing.T) {
	diags := outcome.Warnings("App", "web", app.Warnings{
		{Title: "Replica skipped", Text: "one."}, {Title: "Volumes kept", Text: "data."}, {Title: "Replica skipped", Text: "two."},
	})
	var got []string
	for _, d := range diags {
		got = append(got, d.Severity().String()+" "+d.Summary()+" | "+d.Detail())
	}
	want := []string{"Warning Replica skipped | App \"web\":\n- one.\n- two.", `Warning Volumes kept | App "web": data.`}
	if len(got) != len(want) || got[0] != want[0] || got[1] != want[1] {
		t.Errorf("got %q, want %q", got, want)
	}
	if diags := outcome.Warnings("App", "web", nil); len(diags) > 0 {
		t.Errorf("got %v, want no diagnostics", diags)
	}
}

func TestRefusedChangeExplainsHowToDelete(t *testing.T) {
	var diags diag.Diagnostics
	diags.Append(outcome.Refusal("It would stop web-g0."))
	diags.Append(outcome.RefusalAt("node", "It is on m1."))
	diags.AddError("Name in use", "It is not managed.")
	diags.AddWarning("Downtime", "web-g0.")
	explained := outcome.ExplainRemoval(diags)
	for n, hint := range []bool{true, true, false, false} {
		was, now := diags[n], explained[n]
		if got := strings.Contains(now.Detail(), "-refresh=false"); got != hint || !strings.HasPrefix(now.Detail(), was.Detail()) || now.Summary() != was.Summary() || now.Severity() != was.Severity() {
			t.Errorf("%s became %s: %s", was.Summary(), now.Summary(), now.Detail())
		}
	}
	if at, ok := explained[1].(diag.DiagnosticWithPath); !ok || !at.Path().Equal(path.Root("node")) {
		t.Errorf("the second error lost its path: %v", explained[1])
	}
}
