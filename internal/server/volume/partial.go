package volume

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// A volume that is filled from elsewhere has another name until it is complete, so that no apply can use a part of its data.

const (
	partialPrefix = "homelab-ops-partial-"
	// unusedKey is on an import of b3915cf7 until its first instance is created. That release would delete such a volume.
	unusedKey = app.TagPrefix + "unused"
)

func partialsOf(owner string) string {
	return fmt.Sprintf("%s%.4x-", partialPrefix, sha256.Sum256([]byte(owner)))
}

// Partial is a volume that is being filled.
type Partial struct {
	inventory.Location
	Owner  string // whose DeletePartials finds it
	Final  string // its name when it is complete
	Config map[string]string
	Source string // if set, the volume outlasts a failure, and the next FillAll from the same source continues with it
}

// PartialOf returns the Partial for an import into a common volume.
func (s *Store) PartialOf(v renderer.Volume, at inventory.Location) Partial {
	config := inventory.Patched(commonTags(v), map[string]string{app.KeyRun: s.Run})
	return Partial{Location: at, Owner: v.Common.Owner, Final: v.Common.Name(), Config: config}
}

// Name returns its present name.
func (p Partial) Name() string {
	return fmt.Sprintf("%s%.8x", partialsOf(p.Owner), sha256.Sum256([]byte(p.Final)))
}

// FillAll creates volumes, calls fill, and gives them their names. If that fails, it deletes those without a Source. fill may leave them attached.
func (s *Store) FillAll(ctx context.Context, all []Partial, fill func() error) (err error) {
	defer func() {
		for _, p := range all {
			if err != nil {
				err = errors.Join(err, s.abandon(context.WithoutCancel(ctx), p))
			}
		}
	}()
	for _, p := range all {
		if err := s.createPartial(ctx, p); err != nil {
			return fmt.Errorf("could not create volume %s in %s: %w", p.Final, p.Location, err)
		}
	}
	if err := fill(); err != nil {
		return err
	}
	for _, p := range all {
		if err := s.complete(context.WithoutCancel(ctx), p); err != nil {
			return fmt.Errorf("could not give volume %s its name: %w", p.Final, err)
		}
	}
	return nil
}

func (s *Store) abandon(ctx context.Context, p Partial) error {
	if p.Source == "" {
		return s.Discard(ctx, p.Location, p.Name())
	}
	_, err := s.release(ctx, p.Location, p.Name())
	_, err = retry.Gone(err)
	return err
}

func (p Partial) description() string {
	if p.Source == "" {
		return "volume " + p.Final
	}
	return "volume " + p.Final + " from " + p.Source
}

// Begun reports whether an earlier FillAll has left a volume to continue with.
func (s *Store) Begun(ctx context.Context, p Partial) (bool, error) {
	if p.Source == "" {
		return false, nil
	}
	have, _, err := s.at(p.Location).GetStoragePoolVolume(ctx, p.Pool, p.Name())
	if err != nil {
		_, err = retry.Gone(err)
		return false, err
	}
	return have.Description == p.description(), nil
}

// createPartial leaves out the tags, by which an App would find the volume.
func (s *Store) createPartial(ctx context.Context, p Partial) error {
	switch begun, err := s.Begun(ctx, p); {
	case err != nil:
		return err
	case begun: // it may have been too small
		return s.setTags(ctx, s.at(p.Location), p.Pool, p.Name(), map[string]string{"size": p.Config["size"]})
	case p.Source != "":
		if err := s.Discard(ctx, p.Location, p.Name()); err != nil {
			return err
		}
	}
	pools, err := fleet.Pools(ctx, s.Incus, p.Pool)
	if err != nil {
		return err
	}
	config := inventory.Patched(Untagged(p.Config), map[string]string{"initial.mode": "0755"})
	excludeSnapshotsFromSize(config, fleet.Find(pools, p.Pool))
	return s.at(p.Location).CreateStoragePoolVolume(ctx, p.Pool, incus.StorageVolume{Name: p.Name(), Description: p.description(), Config: config})
}

func (s *Store) complete(ctx context.Context, p Partial) error {
	if _, err := s.release(ctx, p.Location, p.Name()); err != nil {
		return err
	}
	if err := s.setTags(ctx, s.at(p.Location), p.Pool, p.Name(), p.Config); err != nil {
		return err
	}
	return s.at(p.Location).RenameStoragePoolVolume(ctx, p.Pool, p.Name(), p.Final)
}

// DeletePartials deletes the volumes that FillAll has not completed for an owner.
func (s *Store) DeletePartials(ctx context.Context, owner string) error {
	return s.DiscardNamed(ctx, func(name string) bool { return IsPartialOf(owner, name) })
}

// IsPartialOf reports whether a volume belongs to a Partial of an owner.
func IsPartialOf(owner, name string) bool { return strings.HasPrefix(name, partialsOf(owner)) }

// Copied removes the phase app.Copying, with which the deletion of a volume waits for all copies of the server.
func (s *Store) Copied(ctx context.Context, p Partial) error {
	return s.setTags(ctx, s.at(p.Location), p.Pool, p.Name(), map[string]string{app.KeyPhase: ""})
}

// IsPartial reports whether a volume belongs to any Partial.
func IsPartial(name string) bool { return strings.HasPrefix(name, partialPrefix) }
