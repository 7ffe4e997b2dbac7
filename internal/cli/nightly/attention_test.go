package nightly

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
)

func TestWhichWarningsOfAnApplyAreReported(t *testing.T) {
	for _, c := range []struct {
		summary, detail string
		want            bool
	}{
		{`Volume starts empty (apply of stack "shop")`, "", true},
		{`Data not restored (apply of App "web")`, "", true},
		{`A title of the future (apply of stack "shop")`, "", true},
		{`Drill passed (apply of stack "shop")`, "", false},
		{`App "web" will be down for about 3s`, "It stops.", false},
		{`Volume is gone (stack "shop")`, "", true},
		{`Update held back (stack "shop")`, "", false},
	} {
		d := terraform.Diagnostic{Severity: "warning", Summary: c.summary, Detail: c.detail, Address: "homelabops_stack.shop"}
		if got := needsAttention(d); got != c.want {
			t.Errorf("%s: reported: %t", c.summary, got)
		}
	}
}
