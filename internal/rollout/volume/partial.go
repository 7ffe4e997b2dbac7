package volume

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// A volume that is filled from elsewhere has another name until it is complete, so that no apply can use a part of its data.

const (
	partialPrefix = "homelab-ops-partial-"
	// unusedKey marks such a volume until its first instance is created. After a kill, its source may change, so the next apply fills it again.
	unusedKey = app.TagPrefix + "unused"
)

// Partial is a volume that is being filled.
type Partial struct {
	inventory.Place
	Final  string // its name when it is complete
	Config map[string]string
}

// PartialOf returns the Partial for a common volume.
func PartialOf(v renderer.Volume, at inventory.Place) Partial {
	return Partial{Place: at, Final: v.Common.Name(), Config: commonTags(v)}
}

// Name returns its present name.
func (p Partial) Name() string {
	return fmt.Sprintf("%s%.8x", partialPrefix, sha256.Sum256([]byte(p.Final)))
}

// FillAll creates volumes, calls fill, and gives them their names. If that fails, it deletes them. No instance may have them after fill.
func (s *Store) FillAll(ctx context.Context, all []Partial, fill func() error) (err error) {
	defer func() {
		for _, p := range all {
			if err != nil {
				err = errors.Join(err, s.delete(context.WithoutCancel(ctx), s.at(p.Place), p.Pool, p.Name()))
			}
		}
	}()
	for _, p := range all {
		if err := s.createPartial(ctx, p); err != nil {
			return fmt.Errorf("could not create volume %s in %s: %w", p.Final, p.Place, err)
		}
	}
	if err := fill(); err != nil {
		return err
	}
	for _, p := range all {
		if err := s.at(p.Place).RenameStoragePoolVolume(context.WithoutCancel(ctx), p.Pool, p.Name(), p.Final); err != nil {
			return fmt.Errorf("could not give volume %s its name: %w", p.Final, err)
		}
	}
	return nil
}

func (s *Store) createPartial(ctx context.Context, p Partial) error {
	pools, err := fleet.Pools(ctx, s.Incus, p.Pool)
	if err != nil {
		return err
	}
	config := map[string]string{app.KeyRun: s.Run, unusedKey: "true", "initial.mode": "0755"}
	maps.Copy(config, p.Config)
	excludeSnapshotsFromSize(config, fleet.Find(pools, p.Pool))
	return s.at(p.Place).CreateStoragePoolVolume(ctx, p.Pool, incus.StorageVolume{Name: p.Name(), Description: "volume " + p.Final, Config: config})
}

// DeletePartials deletes the volumes of FillAll that a stack has not come to use.
func (s *Store) DeletePartials(ctx context.Context, owner string) error {
	all, err := s.taggedWith(ctx, owner)
	for _, v := range all {
		if v.Config[unusedKey] != "" {
			err = errors.Join(err, s.delete(ctx, s.at(v.Place), v.Pool, v.Name))
		}
	}
	return err
}
