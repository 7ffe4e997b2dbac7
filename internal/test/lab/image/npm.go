//go:build linux

package image

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// addNPM installs a package of npm, such as "node-red@4.0.9", in /usr/src/NAME. It runs none of the packages' scripts.
func addNPM(ctx context.Context, root, spec string) error {
	name, _, _ := strings.Cut(spec, "@")
	install := exec.CommandContext(ctx, "npm", "install", "--prefix", filepath.Join(root, "usr/src", name),
		"--ignore-scripts", "--omit=optional", "--no-audit", "--no-fund", "--no-package-lock", spec)
	if output, err := install.CombinedOutput(); err != nil {
		return fmt.Errorf("install %s, which needs npm: %w: %s", spec, err, output)
	}
	return nil
}
