package files

import (
	"os/exec"
	"strings"
	"testing"
)

func TestAShellReadsEachQuotedNameBack(t *testing.T) {
	names := []string{"plain", "a b", "two  spaces", "end ", "line\nbreak", "tab\t1", "caf\xe9", "café", "it's", `a\b`, "$(id)!", "\x1b[2J", "~", "a\u202eb"}
	script := `printf '%s\0'`
	for _, name := range names {
		quoted := Quote(name)
		if strings.Join(strings.Fields(quoted), " ") != quoted {
			t.Errorf("a table would change %q", quoted)
		}
		script += " " + quoted
	}

	out, err := exec.CommandContext(t.Context(), "bash", "-c", script).Output()
	if want := strings.Join(names, "\x00") + "\x00"; err != nil || string(out) != want {
		t.Errorf("got %q (%v), want %q", out, err, want)
	}
}
