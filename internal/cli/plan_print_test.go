package cli

import (
	"strings"
	"testing"
)

func TestHintShowsTheSamePlan(t *testing.T) {
	for arguments, want := range map[string]string{
		"-destroy -var-file=prod.tfvars":       "-destroy -var-file=prod.tfvars",
		`-target homelabops_app.web["a"]`:      `-target homelabops_app.web\[\"a\"]`,
		"-var password=hunter2 -var=a=b":       "-var=password=… -var=a=…",
		"-out plan -out=plan -replace=other.a": "-replace=other.a",
	} {
		if got := wholePlanCommand(strings.Fields(arguments)); got != "homelabops plan --full "+want {
			t.Errorf("%s: got %s", arguments, got)
		}
	}
}
