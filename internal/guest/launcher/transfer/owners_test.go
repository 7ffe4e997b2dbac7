//go:build linux && (amd64 || arm64)

package transfer

import (
	"archive/tar"
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

func TestOwnerThatLinuxLacksIsNamed(t *testing.T) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	must(t, w.WriteHeader(&tar.Header{Name: "own", Mode: 0o644, Uid: os.Getuid(), Gid: os.Getgid()}))
	must(t, w.WriteHeader(&tar.Header{Name: "far", Mode: 0o6755, Uid: 1 << 32, Gid: 1<<32 - 1})) // truncated to 32 bits, these mean root and "don't change"
	must(t, w.Close())

	var last launcher.Progress
	target := t.TempDir()
	err := Unpack(&archive, target, func(p launcher.Progress) { last = p })
	if os.Getuid() != 0 && os.Getuid() != overflowID {
		if err == nil || !strings.Contains(err.Error(), "could not set the owner") {
			t.Errorf("a user who can't give files away got %v", err)
		}
		return
	}
	must(t, err)
	if got := string(shell(t, target, "stat -c '%u:%g %a' far")); got != "65534:65534 755\n" || last.UnmappedCount != 1 || last.UnmappedNames[0] != "far" {
		t.Errorf("the file has %q, and the report is %+v", got, last)
	}
}
