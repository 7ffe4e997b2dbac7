package connection

import (
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

func TestWhichLinesOfTheLogAreSteps(t *testing.T) {
	var filter StepFilter
	for _, c := range []struct {
		second          int
		prefix, message string
		fields          map[string]any
		want            string
	}{
		{0, "", "of a plan", app.StepLogFields(), ""},
		{0, "web: ", "deleted web", nil, ""},
		{1, "web: ", "wait until web is healthy", app.Step("check"), "web: check"},
		{2, "web: ", "wait until web is healthy", app.Step("check"), ""},
		{2, "db: ", "import\nmore", app.StepLogFields(), "db: import"},
		{6, "web: ", "not yet", app.ProgressLogFields(), ""},
		{21, "web: ", "not yet", app.ProgressLogFields(), "web: not yet"},
		{26, "web: ", "still not", app.ProgressLogFields(), ""},
		{27, "web: ", strings.Repeat("lengthy ", 40), app.StepLogFields(), "web: " + strings.Repeat("lengthy ", 30) + "…"},
	} {
		if got := filter.LineFor(time.Unix(int64(c.second), 0), c.prefix, c.message, c.fields); got != c.want {
			t.Errorf("%s after %ds: got %q", c.message, c.second, got)
		}
	}
}
