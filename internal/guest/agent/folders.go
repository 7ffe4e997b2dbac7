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

var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace

// mountTable describes each mount by its type, and by the folder of its file system that it shows. Device numbers change with each boot.
func mountTable() (map[string]string, error) {
	text, err := os.ReadFile("/proc/self/mountinfo")
	all := map[string]string{}
	for line := range strings.Lines(string(text)) {
		mount, rest, _ := strings.Cut(line, " - ")
		kind, _, _ := strings.Cut(rest, " ")
		if fields := strings.Split(mount, " "); len(fields) > 4 {
			all[unescape(fields[4])] = kind + " " + unescape(fields[3])
		}
	}
	return all, err
}

func (container) CheckMounted(folder string) error {
	table, err := mountTable()
	if err == nil && table[folder] == "" {
		return fmt.Errorf("nothing is mounted at %s", folder)
	}
	return err
}

func (container) Mounts(folder string) (backup.Mounts, error) {
	table, err := mountTable()
	all := backup.Mounts{"/": table[folder]}
	for point, mount := range table {
		info, missing := os.Lstat(point) // another mount may hide it, and a file may be a mount
		if missing == nil && info.IsDir() && app.Within(point, folder) && !strings.Contains(point, "/.zfs/") {
			all[filepath.Join("/", strings.TrimPrefix(point, folder))] = mount
		}
	}
	return all, err
}

func (container) HasFiles(ctx context.Context, folder string) (found bool, err error) {
	err = filepath.WalkDir(folder, func(_ string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // the folder is live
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

func (container) Look(file string) (e backups.Entry, exists bool) {
	info, err := os.Lstat(file)
	if err != nil {
		return e, false
	}
	if info.Mode().IsRegular() {
		e.Size = info.Size()
	}
	e.Folder = info.IsDir()
	return e, true
}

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
		if errors.Is(err, unix.EINVAL) { // NFS lacks that flag, but Linux has already looked for the target
			err = unix.Rename(source, target)
		}
		if errors.Is(err, fs.ErrExist) {
			err = nil
			if there, missing := os.Lstat(target); missing == nil && there.IsDir() && entry.IsDir() {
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
	if errors.Is(err, unix.EPERM) { // a share decides on its owners, and the download has reported that
		return nil
	}
	return err
}

// maxAttribute is the limit of Linux for an extended attribute, and for the list of their names.
const maxAttribute = 1 << 16

// copyAttributes copies the extended attributes of users, and the ACLs.
func copyAttributes(from, to string) error {
	names, value := make([]byte, maxAttribute), make([]byte, maxAttribute)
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
