package volume

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// WriteFiles writes those of the configured files whose paths are inside the replica's volumes. No running instance may use the volumes. In an
// update, call it after taking the snapshot, so that a rollback restores the previous files.
func (s *Set) WriteFiles(ctx context.Context, files []renderer.File) error {
	for _, v := range s.withFiles() { // all volumes except those that an App's replicas share
		var entries []incus.VolumeFile
		for _, f := range files {
			if f.Volume == v.Want.Name {
				// Convert the path in the instance to a path in the volume, of which only the folder Subpath may be mounted.
				pathInVolume := v.Want.Subpath + strings.TrimPrefix(f.Path, path.Clean(v.Want.Path))
				entries = append(entries, incus.VolumeFile{Path: pathInVolume, Content: f.Content, Mode: f.Permissions(), UID: f.UID, GID: f.GID})
			}
		}
		if err := s.writeToVolume(ctx, v, entries); err != nil {
			return err
		}
	}
	return nil
}

// writeToVolume writes files into v. Incus starts a file server for each volume whose files are accessed, which exits after a delay. If Incus reports
// that it is busy, writeToVolume waits for that and retries once.
func (s *Set) writeToVolume(ctx context.Context, v Volume, files []incus.VolumeFile) error {
	if len(files) == 0 {
		return nil
	}
	err := s.here().WriteStoragePoolVolumeFiles(ctx, v.Pool, v.Name, files)
	if errors.Is(err, incus.ErrBusy) && s.store.Clock.Sleep(ctx, retry.FileServerDelay) == nil {
		err = s.here().WriteStoragePoolVolumeFiles(ctx, v.Pool, v.Name, files)
	}
	if err != nil {
		return fmt.Errorf("could not write to volume %s, which is mounted at %s: %w", v.Name, v.Want.Path, err)
	}
	return nil
}
