//go:build linux

package terraform

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
)

// Earlier builds a release from the Git history of root into the lab's cache. All get the present dependencies, which are compiled already, and are
// the only ones that tools/incus7 downloads before it cuts the network. Use the result with In.
func Earlier(ctx context.Context, root, release string) (*Workspace, error) {
	modules, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		return nil, err
	}

	dir := filepath.Join(image.CacheDir(), fmt.Sprintf("provider-%s-%.4x", release, sha256.Sum256(modules)))
	const script = `[ -d "$1" ] || { mkdir -p "$1.$$" && git archive "$2" | tar -xC "$1.$$" && cp go.mod go.sum "$1.$$" &&
		{ [ ! -e "$1.$$/tools/launcher" ] || "$1.$$/tools/launcher"; } &&
		{ mv -T "$1.$$" "$1" || rm -r "$1.$$"; }; }` // another test may have been faster
	unpack := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", script, "unpack", dir, release)
	unpack.Dir = root
	if out, err := unpack.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("could not read %s from Git history (a shallow clone needs `git fetch --unshallow`): %w\n%s", release, err, out)
	}
	return New(ctx, dir, filepath.Join(dir, "bin"))
}
