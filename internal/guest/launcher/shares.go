//go:build linux

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/transfer"
)

// This file handles network storage: NFS and SMB shares, which the server mounts into the container, and volumes in a stack's shared storage, which are
// folders that all nodes can reach.

// shareTimeout is how long a candidate (a new instance that is still in its health gate) or a toolbox (a temporary container in which the provider works on
// files) waits for a share. Other instances wait indefinitely.
const shareTimeout = 45 * time.Second

// awaitShares blocks until the server has mounted each share. Until then, a share's path holds a placeholder tmpfs.
func awaitShares(shares []launcher.Share) error {
	defer os.RemoveAll(launcher.WaitingFile)
	began := time.Now()
	for _, share := range shares {
		// The file only tells the provider what the launcher is waiting for, so an error doesn't matter.
		_ = os.WriteFile(launcher.WaitingFile, []byte(launcher.WaitsForShare+share.String()), 0o644)
		const isFolder = true
		_ = createMountPoint(share.Path, isFolder) // the path may be missing, because a folder mounted from the server can hide the tmpfs
		for delay := 10 * time.Millisecond; !isShare(share.Path); delay = min(2*delay, time.Second) {
			if time.Since(began) > shareTimeout && isCandidate() {
				return fmt.Errorf("the server could not mount the share %s. "+
					"Check that the NAS is up and admits the server, and the volume's driver_opts or shared_storage", share)
			}
			sleepUnlessStopped(delay)
		}
	}
	return nil
}

// isShare reports whether a folder is on an NFS or SMB file system.
func isShare(folder string) bool {
	var found unix.Statfs_t
	if unix.Statfs(folder, &found) != nil {
		return false
	}
	kind := uint32(found.Type)
	return kind == unix.NFS_SUPER_MAGIC || kind == unix.CIFS_SUPER_MAGIC || kind == unix.SMB2_SUPER_MAGIC
}

// awaitToolboxShare implements the toolbox subcommand launcher.Await: it waits until the server has mounted a share at folder.
func awaitToolboxShare(folder string) error {
	for began := time.Now(); !isShare(folder); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > shareTimeout {
			return errors.New("the node could not mount it")
		}
	}
	return nil
}

// createMark creates a mark at the given path. A mark is an empty folder in a shared volume, by whose name the provider later recognizes that it is looking
// at the same data. It gets the volume's owner and mode, so that a service can still run chown -R or chmod -R on the volume.
func createMark(mark string) error {
	var parent unix.Stat_t
	if err := unix.Stat(filepath.Dir(mark), &parent); err != nil {
		return err
	}
	if err := os.Mkdir(mark, fs.FileMode(parent.Mode).Perm()); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	_ = os.Lchown(mark, int(parent.Uid), int(parent.Gid)) // an NFS server may choose the owner itself
	return nil
}

// printMarks prints the names of the marks in a folder, or launcher.Unreadable if the folder can't be read.
func printMarks(folder string) error {
	entries, err := os.ReadDir(folder)
	if errors.Is(err, fs.ErrPermission) {
		fmt.Print(launcher.Unreadable)
		return nil
	}
	if err != nil {
		return err
	}

	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), launcher.MarkPrefix) {
			fmt.Println(entry.Name())
		}
	}
	return nil
}

// maySeed reports whether the launcher may copy the image's files into the volume. It must run as root, in order to preserve their owners.
func maySeed(v launcher.SharedVolume, isWritable bool, user int) bool {
	return !v.NoCopy && isWritable && user == 0
}

// seedSharedVolumes initializes each empty volume in shared storage with the files that the image has at the volume's path, as Docker does.
func seedSharedVolumes(volumes []launcher.SharedVolume) error {
	for _, v := range volumes {
		isWritable := unix.Access(v.Path, unix.W_OK) == nil
		if !maySeed(v, isWritable, os.Getuid()) || !transfer.NeedsSeed(v.Path) {
			continue
		}
		if err := seedVolume(v.Path); err != nil {
			return fmt.Errorf("could not copy the image's files at %s to %s: %w", v.Path, v.Folder, err)
		}
	}
	return nil
}

// seedVolume copies the image's files at folder into the volume that is mounted over them.
func seedVolume(folder string) error {
	folder, err := filepath.EvalSymlinks(folder)
	if err != nil {
		return err
	}

	// A clone of the root mount lacks the mounts below it, so it shows the image's own files.
	root, err := unix.OpenTree(unix.AT_FDCWD, "/", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(root) }()

	// The clone is not attached to any path, so it can only be reached through its file descriptor.
	return transfer.Seed(fmt.Sprintf("/proc/self/fd/%d%s", root, folder), folder)
}
