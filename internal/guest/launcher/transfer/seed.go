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

const (
	// seeding is in a folder until Seed has ended. Replicas on all nodes lock it.
	seeding = ".homelab-ops-seeding"
	// nextFile has the content of a file until that is complete.
	nextFile = seeding + ".next"
)

// NeedsSeed reports whether a folder has no file of its own, or Seed has not ended. Other mounts may have given it folders.
func NeedsSeed(folder string) bool {
	top := folder + "/" // it may be a link
	found := filepath.WalkDir(top, func(at string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil, at == top:
			return err
		case entry.IsDir() && isMountPoint(at):
			return fs.SkipDir
		case entry.IsDir(), isMountPoint(at):
			return nil
		}
		return fs.ErrExist
	})
	return found == nil || exists(filepath.Join(folder, seeding))
}

// Seed gives a folder in shared storage the entries that it lacks of another one, which may be missing. It overwrites nothing.
func Seed(source, target string) error {
	if !exists(source) {
		return nil
	}

	mark := filepath.Join(target, seeding)
	lock, err := os.OpenFile(mark, os.O_RDWR|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	defer lock.Close()
	err = unix.Flock(int(lock.Fd()), unix.LOCK_EX)
	if !hasName(lock, mark) { // another replica has done it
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
	return os.Remove(mark)
}

// hasName opens the file again, because NFS answers a stat from its cache.
func hasName(file *os.File, name string) bool {
	named, err := os.Open(name)
	if err != nil {
		return false
	}
	defer named.Close()

	one, _ := file.Stat()
	other, _ := named.Stat()
	return os.SameFile(one, other)
}

func seedEntry(from, target, name string, info fs.FileInfo) error {
	to := filepath.Join(target, name)
	switch {
	case name == "" && info.Sys().(*syscall.Stat_t).Uid == 0: // it may be only a mount point, and the service may have another user
		return nil
	case name != "" && info.IsDir() && isMountPoint(to):
		return fs.SkipDir
	case info.IsDir():
		if err := os.MkdirAll(to, 0o755); err != nil {
			return err
		}
		imitate(to, info)
	case exists(to):
	case info.Mode().IsRegular():
		next := filepath.Join(target, nextFile)
		if err := copyContent(from, next); err != nil {
			return err
		}
		imitate(next, info)
		return os.Rename(next, to)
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

// imitate sets what the storage allows. NFS lets only the server's root change an owner, so all users then get the rights of that owner.
func imitate(at string, info fs.FileInfo) {
	stat := info.Sys().(*syscall.Stat_t)
	mode := info.Mode()
	if err := os.Lchown(at, int(stat.Uid), int(stat.Gid)); err != nil && stat.Uid != 0 {
		own := mode.Perm() & 0o700
		mode = own | own>>3 | own>>6
	}

	_ = os.Chmod(at, mode)
	_ = os.Chtimes(at, info.ModTime(), info.ModTime())
}

func exists(at string) bool {
	_, err := os.Lstat(at)
	return err == nil
}

// isMountPoint is a variable, because a test may lack the right to mount.
var isMountPoint = func(at string) bool {
	var found unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, at, unix.AT_SYMLINK_NOFOLLOW, 0, &found)
	return err == nil && found.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}
