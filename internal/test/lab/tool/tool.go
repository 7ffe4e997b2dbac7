// Package tool runs system tools such as ip, nft and losetup, even if their directories are missing in PATH. This is
// common for ordinary users, and after `su` without a login shell.
package tool

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
)

// systemDirectories are searched after PATH.
var systemDirectories = []string{"/usr/local/sbin", "/usr/sbin", "/sbin"}

// Command is like exec.CommandContext, but also searches the system directories.
func Command(ctx context.Context, name string, arguments ...string) *exec.Cmd {
	if _, err := exec.LookPath(name); err != nil {
		for _, directory := range systemDirectories {
			path := filepath.Join(directory, name)
			if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
				return exec.CommandContext(ctx, path, arguments...)
			}
		}
	}
	return exec.CommandContext(ctx, name, arguments...)
}
