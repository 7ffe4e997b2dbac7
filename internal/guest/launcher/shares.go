//go:build linux

package main

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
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
					"Check that the NAS is up and admits the server, and the volume's driver_opts", share)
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
