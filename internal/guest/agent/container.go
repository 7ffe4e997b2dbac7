//go:build linux

package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/backups"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// container implements backups.Machine with the real file system and processes of the agent's container.
type container struct{ backup.Secrets }

// Measure counts the regular files below folder and their disk space, and finds the earliest ctime and the links of PostgreSQL.
func (c container) Measure(ctx context.Context, folder string) (backups.Usage, error) {
	u := backups.Usage{OldestCtime: time.Now(), DatabaseLinks: map[string]string{}}
	err := filepath.WalkDir(folder, func(file string, entry fs.DirEntry, err error) error {
		var info unix.Stat_t
		if err = errors.Join(err, unix.Lstat(file, &info), ctx.Err()); err != nil {
			return err
		}
		if changed := time.Unix(info.Ctim.Unix()); changed.Before(u.OldestCtime) {
			u.OldestCtime = changed
		}
		if entry.Type().IsRegular() {
			u.Files++
			// Count the allocated 512-byte blocks, and divide a file's size among its hard links.
			u.Bytes += uint64(info.Blocks) * 512 / max(uint64(info.Nlink), 1) //nolint:unconvert // Nlink has 32 bits on ARM
		}
		if entry.Type() == fs.ModeSymlink && backups.IsDatabaseLink(file, c.Exists) {
			u.DatabaseLinks[strings.TrimPrefix(file, folder)], err = os.Readlink(file)
		}
		return err
	})
	return u, err
}

// Sync flushes the whole file system that contains folder to disk.
func (container) Sync(folder string) error {
	file, err := os.Open(folder)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(file.Fd())), file.Close())
}

func (container) List(folder string) (names []string) {
	entries, _ := os.ReadDir(folder) // a missing folder counts as empty
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names
}

func (container) Exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func (container) Write(file string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return os.WriteFile(file, content, 0o600)
}

func (container) Remove(file string) error { return os.Remove(file) }

func (container) RemoveAll(folder string) error { return os.RemoveAll(folder) }

func (container) MakeFolder(folder string) error { return os.MkdirAll(folder, 0o755) }

// Lock takes a flock on the file with the given name, and creates the file if necessary. It waits while another process has the lock, except in the
// mode backups.IfFree, which returns backups.ErrInUse instead.
func (container) Lock(ctx context.Context, name string, lockMode backups.LockMode) (unlock func(), err error) {
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return nil, err
	}
	file, err := os.Create(name)
	if err != nil {
		return nil, err
	}

	mode := syscall.LOCK_EX
	if lockMode == backups.Shared {
		mode = syscall.LOCK_SH
	}

	// Poll with a non-blocking flock, so that ctx can end the wait.
	for {
		err := syscall.Flock(int(file.Fd()), mode|syscall.LOCK_NB)
		if err == nil {
			return func() { _ = file.Close() }, nil
		}
		switch {
		case !errors.Is(err, syscall.EWOULDBLOCK): // a real failure, which is returned below
		case lockMode == backups.IfFree:
			err = backups.ErrInUse
		default:
			err = retry.SystemClock{}.Sleep(ctx, 200*time.Millisecond)
		}
		if err != nil {
			return nil, errors.Join(err, file.Close())
		}
	}
}
