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

// candidatePatience is how long a new instance waits for a share. Any other waits until the share is there.
const candidatePatience = 45 * time.Second

// awaitShares returns when the server has mounted each share over the tmpfs that holds its place.
func awaitShares(shares []launcher.Share) error {
	defer os.RemoveAll(launcher.Waiting)
	began := time.Now()
	for _, share := range shares {
		_ = os.WriteFile(launcher.Waiting, []byte(launcher.WaitsForShare+share.String()), 0o644)
		_ = createMountPoint(share.Path, true) // a folder of the server may hide the tmpfs
		for pause := 10 * time.Millisecond; !isShare(share.Path); pause = min(2*pause, time.Second) {
			if time.Since(began) > candidatePatience && isCandidate() {
				return fmt.Errorf("the server could not mount the share %s. "+
					"Check that the NAS is up and admits the server, and the volume's driver_opts or shared_storage", share)
			}
			sleepUnlessStopped(pause)
		}
	}
	return nil
}

func isShare(folder string) bool {
	var found unix.Statfs_t
	if unix.Statfs(folder, &found) != nil {
		return false
	}
	kind := uint32(found.Type)
	return kind == unix.NFS_SUPER_MAGIC || kind == unix.CIFS_SUPER_MAGIC || kind == unix.SMB2_SUPER_MAGIC
}

// awaitExport is awaitShares for a toolbox.
func awaitExport(folder string) error {
	for began := time.Now(); !isShare(folder); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > candidatePatience {
			return errors.New("the node could not mount it")
		}
	}
	return nil
}

// createMark copies the owner and the mode of the volume, so that a service can still run chown -R or chmod -R on it.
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

// maySeed reports whether the launcher may copy the image's files, and can give them their owners.
func maySeed(v launcher.SharedVolume, isWritable bool, user int) bool {
	return !v.NoCopy && isWritable && user == 0
}

// seedShared gives each empty volume in shared storage the files that the image has at its path, as Docker does.
func seedShared(volumes []launcher.SharedVolume) error {
	for _, v := range volumes {
		isWritable := unix.Access(v.Path, unix.W_OK) == nil
		if !maySeed(v, isWritable, os.Getuid()) || !transfer.NeedsSeed(v.Path) {
			continue
		}
		if err := seed(v.Path); err != nil {
			return fmt.Errorf("could not copy the image's files at %s to %s: %w", v.Path, v.Folder, err)
		}
	}
	return nil
}

func seed(folder string) error {
	folder, err := filepath.EvalSymlinks(folder)
	if err != nil {
		return err
	}
	root, err := unix.OpenTree(unix.AT_FDCWD, "/", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC) // without the mounts that hide the image
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(root) }()

	return transfer.Seed(fmt.Sprintf("/proc/self/fd/%d%s", root, folder), folder)
}
