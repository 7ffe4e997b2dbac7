//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

func prepareFiles(s launcher.Settings) error {
	if s.Dir != "" {
		if err := onWritableRoot(func() error { return os.MkdirAll(s.Dir, 0o755) }); err != nil {
			return fmt.Errorf("could not create the working directory: %w", err)
		}
	}
	for _, file := range s.ReadOnly {
		err := unix.Mount(file, file, "", unix.MS_BIND, "")
		if err == nil {
			err = remount(file, unix.MS_RDONLY)
		}
		note("make "+file+" read-only", err)
	}
	return nil
}

// placeStaged puts files over the mounts that would have hidden them.
func placeStaged(files []string) error {
	for _, file := range files {
		if err := place(launcher.Staging+file, file); err != nil {
			return fmt.Errorf("could not put %s into the mount above it: %w", file, err)
		}
	}
	return nil
}

// place changes no file that is already there: it may belong to a folder of the server. Only root can mount, so any other user gets a link.
func place(staged, file string) error {
	if err := os.MkdirAll(path.Dir(file), 0o755); err != nil {
		return err
	}
	if os.Getuid() != 0 {
		if target, _ := os.Readlink(file); target == staged {
			return nil
		}
		return os.Symlink(staged, file)
	}

	if err := createMountPoint(file, false); err != nil {
		return err
	}
	return unix.Mount(staged, file, "", unix.MS_BIND, "")
}

// cover replaces one of the files that Incus mounts in /etc. Those belong to the server's root, so the container's root can't write to them.
func cover(file, content string) error {
	own := path.Join(launcher.Folder, path.Base(file))
	if err := errors.Join(os.WriteFile(own, []byte(content), 0o644), os.Chmod(own, 0o644)); err != nil {
		return err
	}
	if err := unix.Mount(own, file, "", unix.MS_BIND, ""); err != nil || !rootIsReadOnly() {
		return err
	}
	return remount(file, unix.MS_RDONLY)
}

func rootIsReadOnly() bool { return errors.Is(unix.Access("/", unix.W_OK), unix.EROFS) }

// remount sets or clears MS_RDONLY. It repeats the flags that a user namespace may not clear.
func remount(point string, readOnly uintptr) error {
	var now unix.Statfs_t
	if err := unix.Statfs(point, &now); err != nil {
		return err
	}
	kept := uintptr(now.Flags) & (unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
	return unix.Mount("", point, "", unix.MS_REMOUNT|unix.MS_BIND|kept|readOnly, "")
}

// onWritableRoot makes a change, also if the service has read_only.
func onWritableRoot(change func() error) error {
	if err := change(); !errors.Is(err, unix.EROFS) || !rootIsReadOnly() || remount("/", 0) != nil {
		return err
	}
	return errors.Join(change(), remount("/", unix.MS_RDONLY))
}
