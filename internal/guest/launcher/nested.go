//go:build linux

package main

import (
	"fmt"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// placeNested mounts each disk in launcher.Nested where it belongs.
func placeNested() error {
	entries, _ := os.ReadDir(launcher.Nested) // most instances lack it
	for _, entry := range entries {           // a folder precedes what is inside it
		source := path.Join(launcher.Nested, entry.Name())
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

func isMountPoint(at string) bool {
	var found unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, at, 0, 0, &found)
	return err != nil || found.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 // only a mount can fail to answer
}

// createMountPoint changes nothing that is already there.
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
