//go:build linux

package transfer

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file seeds a volume in shared storage: like Docker, it initializes an empty volume with the files that the image has at the mount point. Replicas on
// several nodes may try this at the same time, and an interrupted attempt is resumed at the next start.

const (
	// seedLockFile exists in the volume until Seed has finished. Replicas on all nodes lock it.
	seedLockFile = ".homelab-ops-seeding"
	// seedTempFile holds a file while it is copied, so that no partial file appears under its final name.
	seedTempFile = seedLockFile + ".next"
)

// NeedsSeed reports whether a folder contains no files, or an earlier Seed has not finished. Subfolders and mount points don't count as files, because
// other mounts may have created them.
func NeedsSeed(folder string) bool {
	top := folder + "/" // the slash makes WalkDir follow a symbolic link
	walkErr := filepath.WalkDir(top, func(at string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil, at == top:
			return err
		case entry.IsDir() && isMountPoint(at):
			return fs.SkipDir
		case entry.IsDir(), isMountPoint(at):
			return nil
		}
		return fs.ErrExist // ends the walk at the first file
	})
	return walkErr == nil || exists(filepath.Join(folder, seedLockFile))
}

// Seed copies the entries of source that are missing in target. It overwrites no file, and does nothing if source doesn't exist.
func Seed(source, target string) error {
	if !exists(source) {
		return nil
	}

	lockPath := filepath.Join(target, seedLockFile)
	lock, err := os.OpenFile(lockPath, os.O_RDWR|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	defer lock.Close()
	err = unix.Flock(int(lock.Fd()), unix.LOCK_EX)
	if !hasName(lock, lockPath) { // another replica has finished and removed the lock file, so an error of Flock doesn't matter
		return nil
	}
	if err != nil {
		return err
	}

	err = filepath.Walk(source, func(from string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		return seedEntry(from, target, strings.TrimPrefix(from, source), info)
	})
	if err != nil {
		return err
	}
	return os.Remove(lockPath)
}

// hasName reports whether the path name still refers to the open file. It opens the path again, because NFS would answer a stat from its cache.
func hasName(file *os.File, name string) bool {
	named, err := os.Open(name)
	if err != nil {
		return false
	}
	defer named.Close()

	one, _ := file.Stat() // after an error, SameFile returns false
	other, _ := named.Stat()
	return os.SameFile(one, other)
}

// seedEntry copies the entry at the path from into target. name is the entry's path below the source, and is "" for the source folder itself.
func seedEntry(from, target, name string, info fs.FileInfo) error {
	to := filepath.Join(target, name)
	switch {
	// Don't copy root's ownership to the volume itself. The image's folder may be a mere mount point, and the service may run as another user.
	case name == "" && info.Sys().(*syscall.Stat_t).Uid == 0:
		return nil
	case name != "" && info.IsDir() && isMountPoint(to):
		return fs.SkipDir
	case info.IsDir():
		if err := os.MkdirAll(to, 0o755); err != nil {
			return err
		}
		copyMetadata(to, info)
	case exists(to): // never overwrite
	case info.Mode().IsRegular():
		tempFile := filepath.Join(target, seedTempFile)
		if err := copyContent(from, tempFile); err != nil {
			return err
		}
		copyMetadata(tempFile, info)
		return os.Rename(tempFile, to)
	case info.Mode()&fs.ModeSymlink != 0:
		link, err := os.Readlink(from)
		if err != nil {
			return err
		}
		return os.Symlink(link, to)
	}
	return nil
}

func copyContent(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()

	target, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Close())
}

// copyMetadata copies the owner, the mode and the modification time, and ignores what the storage doesn't allow. NFS may refuse to change the owner. If
// the owner should have been a user other than root, all users then get the owner's permissions, so that this user can still use the file.
func copyMetadata(path string, info fs.FileInfo) {
	stat := info.Sys().(*syscall.Stat_t)
	mode := info.Mode()
	if err := os.Lchown(path, int(stat.Uid), int(stat.Gid)); err != nil && stat.Uid != 0 {
		own := mode.Perm() & 0o700
		mode = own | own>>3 | own>>6
	}

	_ = os.Chmod(path, mode)
	_ = os.Chtimes(path, info.ModTime(), info.ModTime())
}

func exists(at string) bool {
	_, err := os.Lstat(at)
	return err == nil
}

// isMountPoint is a variable so that tests, which may lack the right to mount, can replace it.
var isMountPoint = func(at string) bool {
	var found unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, at, unix.AT_SYMLINK_NOFOLLOW, 0, &found)
	return err == nil && found.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}
