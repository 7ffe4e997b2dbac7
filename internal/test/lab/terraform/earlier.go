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

// Earlier builds an earlier version of the provider, for tests of upgrades. release is a Git revision of the repository at root; its source is
// unpacked into the lab's cache. Call In on the result to get a workspace for a test.
//
// Every release is built with the current go.mod and go.sum. Those dependencies are already compiled, and they are the only ones that
// tools/incus7, the isolated test environment, downloads before it disconnects from the network.
func Earlier(ctx context.Context, root, release string) (*Workspace, error) {
	modules, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		return nil, err
	}

	dir := filepath.Join(image.CacheDir(), fmt.Sprintf("provider-%s-%.4x", release, sha256.Sum256(modules)))

	// The script unpacks revision $2 into a temporary directory, runs the revision's tools/launcher if it has one, and renames the directory to
	// $1. If the rename fails because a concurrent test was faster, the script discards its own copy.
	const script = `[ -d "$1" ] || { mkdir -p "$1.$$" && git archive "$2" | tar -xC "$1.$$" && cp go.mod go.sum "$1.$$" &&
		{ [ ! -e "$1.$$/tools/launcher" ] || "$1.$$/tools/launcher"; } &&
		{ mv -T "$1.$$" "$1" || rm -r "$1.$$"; }; }`
	unpack := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", script, "unpack", dir, release)
	unpack.Dir = root
	if out, err := unpack.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("could not read %s from Git history (a shallow clone needs `git fetch --unshallow`): %w\n%s", release, err, out)
	}
	return New(ctx, dir, filepath.Join(dir, "bin"))
}
