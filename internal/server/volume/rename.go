package volume

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Rename renames a volume that no instance uses, and then sets the given tags on it. It also updates the volume's spares, which are separate volumes
// that keep some of its snapshots. After a failure, Rename can be called again.
func (s *Store) Rename(ctx context.Context, v Stored, name string, tags map[string]string) error {
	if v.Name != name {
		if err := s.renameSpares(ctx, v, name); err != nil {
			return err
		}

		// Incus 7.0 doesn't stop a volume's file server for a rename, and some drivers can't rename a volume that the file server has mounted. So
		// after a failure, wait for the file server to exit and try again.
		err := s.at(v.Location).RenameStoragePoolVolume(ctx, v.Pool, v.Name, name)
		if err != nil && s.Clock.Sleep(ctx, incus.FileServerExit) == nil {
			err = s.at(v.Location).RenameStoragePoolVolume(ctx, v.Pool, v.Name, name)
		}
		if err != nil {
			return err
		}
	}

	v.Name = name
	return s.Tag(ctx, v, tags)
}

// renameSpares tags the spares of v with its new name. Spares are found by the start of their names, so it renames them too if necessary.
func (s *Store) renameSpares(ctx context.Context, v Stored, name string) error {
	all, err := s.InPool(ctx, v.Pool, NamesOf(v.Name, name))
	if err != nil {
		return err
	}

	for _, spare := range all {
		isSpareOfV := spare.Original() == v.Name && spare.Identity().Owner() == "" // a spare belongs to no App or stack
		if !isSpareOfV {
			continue
		}
		spareName := spare.Name
		if !NamesOf(name)(spareName) {
			spareName = withSuffix(name, fmt.Sprintf("-spare-%.4x", sha256.Sum256([]byte(spare.Name))))
		}
		if err := s.Rename(ctx, spare, spareName, map[string]string{spareKey: name}); err != nil {
			return err
		}
	}
	return nil
}
