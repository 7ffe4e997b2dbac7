//go:build linux

package main

import (
	"fmt"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// LXC 6.0 can't mount a disk below an ID-mapped mount. The provider therefore mounts such a disk in the folder launcher.NestedFolder, under a name that encodes
// the intended path, and this file mounts it from there.

// mountNestedDisks bind-mounts each disk in launcher.NestedFolder at its intended path.
func mountNestedDisks() error {
	entries, _ := os.ReadDir(launcher.NestedFolder) // most instances don't have this folder
	for _, entry := range entries {                 // sorted by name, so a mount comes before the mounts below it
		source := path.Join(launcher.NestedFolder, entry.Name())
		if !isMountPoint(source) { // an optional disk is missing
			continue
		}

		target := launcher.FinalPath(source)
		if err := createMountPoint(target, entry.IsDir()); err != nil {
			return fmt.Errorf("could not create %s in the mount above it: %w. Create it in the source of that mount", target, err)
		}
		if err := unix.Mount(source, target, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return fmt.Errorf("could not mount %s: %w", target, err)
		}
	}
	return nil
}

// isMountPoint reports whether something is mounted at the path, which must exist.
func isMountPoint(at string) bool {
	var found unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, at, 0, 0, &found)
	return err != nil || found.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 // an error can only come from a mounted file system
}

// createMountPoint creates an empty folder or file, unless the path already exists.
func createMountPoint(at string, isFolder bool) error {
	if _, err := os.Stat(at); err == nil {
		return nil
	}
	if isFolder {
		return os.MkdirAll(at, 0o755)
	}

	if err := os.MkdirAll(path.Dir(at), 0o755); err != nil {
		return err
	}
	return os.WriteFile(at, nil, 0o644)
}
