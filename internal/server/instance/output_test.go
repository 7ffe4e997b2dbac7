package instance

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
)

func TestAnExcerptKeepsTheCause(t *testing.T) {
	lines := func(count int, line func(n int) string) (text string) {
		for n := range count {
			text += line(n) + "\n"
		}
		return text
	}
	reports := lines(40, func(n int) string { return "[error] supervisor " + strings.Repeat("x", n) })
	repeats := lines(60, func(n int) string { return fmt.Sprintf("[pid %d] PHP error: no such table", n) })
	requests := lines(60, func(int) string { return `"GET / HTTP/1.1" 500 "` + page.Agent + `"` })

	for cause, output := range map[string]string{
		"cookie: eacces":   "Error when reading the cookie: eacces\n" + reports,
		"migration failed": reports + "migration failed\n" + repeats,
		"no module":        "no module\n" + requests,
	} {
		if got := Excerpt(t.Context(), "web", output); !strings.Contains(got, cause) || strings.Count(got, "\n") > 35 {
			t.Errorf("the excerpt is long, or lacks %q:\n%s", cause, got)
		}
	}
}
