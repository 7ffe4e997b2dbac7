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

// WriteFiles writes those files of a spec that belong into volumes. No instance may be running on the volumes. In an update, call it after
// the snapshot, so that a rollback restores the previous files.
func (s *Set) WriteFiles(ctx context.Context, files []renderer.File) error {
	for _, v := range s.withFiles() {
		var inside []incus.VolumeFile
		for _, f := range files {
			if f.Volume == v.Want.Name {
				at := v.Want.Subpath + strings.TrimPrefix(f.Path, path.Clean(v.Want.Path))
				inside = append(inside, incus.VolumeFile{Path: at, Content: f.Content, Mode: f.Permissions(), UID: f.UID, GID: f.GID})
			}
		}
		if err := s.write(ctx, v, inside); err != nil {
			return err
		}
	}
	return nil
}

func (s *Set) write(ctx context.Context, v Volume, files []incus.VolumeFile) error {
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
