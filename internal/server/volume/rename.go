package volume

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Rename gives an unused volume and its spares another name, and then sets tags. After a failure, it can be called again.
func (s *Store) Rename(ctx context.Context, v Stored, name string, tags map[string]string) error {
	if v.Name != name {
		if err := s.renameSpares(ctx, v, name); err != nil {
			return err
		}

		// Incus 7.0 doesn't stop the file server of a volume for this, and some drivers can't rename what that has mounted.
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

func (s *Store) renameSpares(ctx context.Context, v Stored, name string) error {
	all, err := s.InPool(ctx, v.Pool, NamesOf(v.Name, name))
	if err != nil {
		return err
	}

	for _, spare := range all {
		if spare.Original() != v.Name || spare.Identity().Holder() != "" {
			continue
		}
		next := spare.Name
		if !NamesOf(name)(next) {
			next = withSuffix(name, fmt.Sprintf("-spare-%.4x", sha256.Sum256([]byte(spare.Name))))
		}
		if err := s.Rename(ctx, spare, next, map[string]string{spareKey: name}); err != nil {
			return err
		}
	}
	return nil
}
