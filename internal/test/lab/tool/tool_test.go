package tool

import (
	"path/filepath"
	"testing"
)

func TestCommandSearchesSystemDirectories(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if path := Command(t.Context(), "ldconfig", "--version").Path; !filepath.IsAbs(path) {
		t.Errorf("got the path %q for ldconfig", path)
	}
	if err := Command(t.Context(), "no-such-tool").Run(); err == nil {
		t.Error("a missing tool didn't return an error")
	}
}
