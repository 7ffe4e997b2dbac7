//go:build linux

package image

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// addNPM installs an npm package, such as "node-red@4.0.9", in /usr/src/NAME of the root file system at root. It doesn't run the install scripts
// of the package or its dependencies.
func addNPM(ctx context.Context, root, spec string) error {
	name, _, _ := strings.Cut(spec, "@")
	install := exec.CommandContext(ctx, "npm", "install", "--prefix", filepath.Join(root, "usr/src", name),
		"--ignore-scripts", "--omit=optional", "--no-audit", "--no-fund", "--no-package-lock", spec)
	if output, err := install.CombinedOutput(); err != nil {
		return fmt.Errorf("install %s, which needs npm: %w: %s", spec, err, output)
	}
	return nil
}
