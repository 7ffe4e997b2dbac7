package said_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/said"
)

func TestProvidersOfOneCommandShareWhatTheyHaveSaid(t *testing.T) {
	for _, name := range []string{"XDG_CACHE_HOME", "HOME", "LocalAppData"} {
		t.Setenv(name, t.TempDir())
	}
	first := said.ToParent()
	if first.Repeats("down") || !said.ToParent().Repeats("down") || said.ToParent().Repeats("held") {
		t.Error("only the second \"down\" is a repetition")
	}
	long := time.Now().Add(-2 * time.Hour)
	if err := os.Chtimes(string(first), long, long); err != nil || said.ToParent().Repeats("down") {
		t.Errorf("an old folder still counts (%v)", err)
	}
}

func TestWithoutAFolderNoWarningIsLost(t *testing.T) {
	for _, folder := range []said.Folder{"", said.Folder(filepath.Join(os.DevNull, "below a file"))} {
		if first, second := folder.Repeats("down"), folder.Repeats("down"); first || second {
			t.Errorf("%q hides a warning", folder)
		}
	}
}
