//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/backups"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file implements the methods of backups.Machine that inspect mounts, and that move restored files into a folder of the Incus server
// which is mounted in the agent's container.

// unescapeMountPath decodes the octal escapes in the paths of /proc/self/mountinfo.
var unescapeMountPath = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace

// mountTable maps each mount point to a description of what is mounted there: the file system type, and the root of the mount within that file
// system. Device numbers are not used, because they change with each boot.
func mountTable() (map[string]string, error) {
	const rootField, mountPointField = 3, 4 // see proc_pid_mountinfo(5)
	text, err := os.ReadFile("/proc/self/mountinfo")
	all := map[string]string{}
	for line := range strings.Lines(string(text)) {
		mount, rest, _ := strings.Cut(line, " - ")
		kind, _, _ := strings.Cut(rest, " ")
		if fields := strings.Split(mount, " "); len(fields) > mountPointField {
			all[unescapeMountPath(fields[mountPointField])] = kind + " " + unescapeMountPath(fields[rootField])
		}
	}
	return all, err
}

// CheckMounted returns an error unless folder is a mount point.
func (container) CheckMounted(folder string) error {
	table, err := mountTable()
	if err == nil && table[folder] == "" {
		return fmt.Errorf("nothing is mounted at %s", folder)
	}
	return err
}

// Mounts describes the file system mounted at folder and those mounted below it, except for ZFS snapshots. The keys are paths relative to folder,
// with "/" for folder itself.
func (container) Mounts(folder string) (backup.Mounts, error) {
	table, err := mountTable()
	all := backup.Mounts{"/": table[folder]}
	for point, mount := range table {
		// Skip a mount point that is hidden by another mount, or that is a single file.
		info, statErr := os.Lstat(point)
		if statErr == nil && info.IsDir() && app.PathIsWithin(point, folder) && !strings.Contains(point, "/.zfs/") {
			all[filepath.Join("/", strings.TrimPrefix(point, folder))] = mount
		}
	}
	return all, err
}

// HasFiles reports whether the tree below folder contains anything other than folders. It ignores ZFS snapshots and unfinished downloads.
func (container) HasFiles(ctx context.Context, folder string) (found bool, err error) {
	err = filepath.WalkDir(folder, func(_ string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // the folder is in use, so entries may disappear during the walk
			return nil
		case err != nil:
			return err
		case !entry.IsDir():
			found = true
			return fs.SkipAll
		case entry.Name() == ".zfs", strings.HasPrefix(entry.Name(), backups.DownloadPrefix):
			return fs.SkipDir
		}
		return ctx.Err()
	})
	return found, err
}

// Lstat returns the type and size of a file, without following a final symbolic link.
func (container) Lstat(file string) (e backups.Entry, exists bool) {
	info, err := os.Lstat(file)
	if err != nil {
		return e, false
	}
	if info.Mode().IsRegular() {
		e.Size = info.Size()
	}
	e.IsFolder = info.IsDir()
	return e, true
}

// Merge moves the contents of the folder `from` into the folder `to`, recursively and without overwriting anything. It also copies the owner, mode,
// times and extended attributes of the folder itself. It does nothing if `from` doesn't exist.
func (c container) Merge(from, to string) error {
	var info unix.Stat_t
	if err := unix.Lstat(from, &info); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}

	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		source, target := filepath.Join(from, entry.Name()), filepath.Join(to, entry.Name())
		err := unix.Renameat2(unix.AT_FDCWD, source, unix.AT_FDCWD, target, unix.RENAME_NOREPLACE)
		if errors.Is(err, unix.EINVAL) { // NFS doesn't support RENAME_NOREPLACE, but Linux has already checked that the target doesn't exist
			err = unix.Rename(source, target)
		}
		if errors.Is(err, fs.ErrExist) { // keep what exists, but descend if both are folders
			err = nil
			if existing, statErr := os.Lstat(target); statErr == nil && existing.IsDir() && entry.IsDir() {
				err = c.Merge(source, target)
			}
		}
		if err != nil {
			return fmt.Errorf("could not move %s to its place: %w", entry.Name(), err)
		}
	}

	err = errors.Join(
		os.Lchown(to, int(info.Uid), int(info.Gid)), copyAttributes(from, to), unix.Chmod(to, info.Mode&0o7777),
		unix.UtimesNano(to, []unix.Timespec{info.Atim, info.Mtim}),
	)
	if errors.Is(err, unix.EPERM) { // a network share controls ownership itself, and the download has already reported this
		return nil
	}
	return err
}

// maxXattrSize is Linux's size limit for the value of an extended attribute, and also for the list of a file's attribute names.
const maxXattrSize = 1 << 16

// copyAttributes copies the extended attributes in the "user" namespace, and the POSIX ACLs.
func copyAttributes(from, to string) error {
	names, value := make([]byte, maxXattrSize), make([]byte, maxXattrSize)
	size, err := unix.Llistxattr(from, names)
	if errors.Is(err, unix.ENOTSUP) {
		return nil
	} else if err != nil {
		return err
	}

	for name := range strings.SplitSeq(string(names[:size]), "\x00") {
		if !strings.HasPrefix(name, "user.") && !strings.HasPrefix(name, "system.posix_acl_") {
			continue
		}
		size, err := unix.Lgetxattr(from, name, value)
		if err == nil {
			err = unix.Lsetxattr(to, name, value[:size], 0)
		}
		if err != nil {
			return fmt.Errorf("could not set %s: %w", name, err)
		}
	}
	return nil
}
