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

// This file prepares files and mounts in the container before the program starts.

// prepareFiles creates the working directory, and makes the files in s.ReadOnly read-only.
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
		warnOnError("make "+file+" read-only", err)
	}
	return nil
}

// placeStagedFiles puts files in place whose destination is inside a mount, such as a tmpfs. The mount would hide a file that the provider wrote there
// directly, so the provider writes these files below launcher.Staging instead.
func placeStagedFiles(files []string) error {
	for _, file := range files {
		if err := placeFile(launcher.Staging+file, file); err != nil {
			return fmt.Errorf("could not put %s into the mount above it: %w", file, err)
		}
	}
	return nil
}

// placeFile makes the staged file appear at the path file: with a bind mount for root, and with a symbolic link for other users, who can't mount. It never
// modifies an existing file, which may be in a folder mounted from the server.
func placeFile(staged, file string) error {
	if err := os.MkdirAll(path.Dir(file), 0o755); err != nil {
		return err
	}
	if os.Getuid() != 0 {
		if target, _ := os.Readlink(file); target == staged {
			return nil
		}
		return os.Symlink(staged, file)
	}

	const isFolder = false
	if err := createMountPoint(file, isFolder); err != nil {
		return err
	}
	return unix.Mount(staged, file, "", unix.MS_BIND, "")
}

// mountContentOver replaces the content of one of the files that Incus mounts in /etc, by bind-mounting a file from launcher.Folder over it. The original
// belongs to the server's root user, so the container's root user can't write to it.
func mountContentOver(file, content string) error {
	replacement := path.Join(launcher.Folder, path.Base(file))
	if err := errors.Join(os.WriteFile(replacement, []byte(content), 0o644), os.Chmod(replacement, 0o644)); err != nil {
		return err
	}
	if err := unix.Mount(replacement, file, "", unix.MS_BIND, ""); err != nil || !rootIsReadOnly() {
		return err
	}
	return remount(file, unix.MS_RDONLY)
}

func rootIsReadOnly() bool { return errors.Is(unix.Access("/", unix.W_OK), unix.EROFS) }

// remount makes a mount read-only (readOnly is MS_RDONLY) or writable (readOnly is 0). It preserves the flags that a user namespace may not clear.
func remount(point string, readOnly uintptr) error {
	var now unix.Statfs_t
	if err := unix.Statfs(point, &now); err != nil {
		return err
	}
	kept := uintptr(now.Flags) & (unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
	return unix.Mount("", point, "", unix.MS_REMOUNT|unix.MS_BIND|kept|readOnly, "")
}

// onWritableRoot calls change. If that fails because the service has a read-only root file system (read_only in Compose), it calls change again with the
// root temporarily writable.
func onWritableRoot(change func() error) error {
	err := change()
	const writable = 0 // no MS_RDONLY
	failedOnReadOnlyRoot := errors.Is(err, unix.EROFS) && rootIsReadOnly()
	if !failedOnReadOnlyRoot || remount("/", writable) != nil {
		return err
	}
	return errors.Join(change(), remount("/", unix.MS_RDONLY))
}
