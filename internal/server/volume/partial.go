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

// This file creates volumes that are filled with existing data, such as a backup or an import. Until such a partial volume is complete, it has a
// temporary name and no tags (the config keys that tie a volume to its App), so that no apply can start an instance on incomplete data.

const (
	partialPrefix = "homelab-ops-partial-"
	// unusedKey is an obsolete tag of imported volumes. Release b3915cf7 set it until the first instance was created. That release would delete a volume
	// that still has the tag, so Set.Provide removes the tag.
	unusedKey = app.TagPrefix + "unused"
)

// partialPrefixFor returns the prefix of the temporary names of all partial volumes of an App or a stack.
func partialPrefixFor(owner string) string {
	return fmt.Sprintf("%s%.4x-", partialPrefix, sha256.Sum256([]byte(owner)))
}

// Partial describes a volume that is being filled.
type Partial struct {
	inventory.Location
	Owner     string // the App or stack for which DeletePartials cleans up the volume
	FinalName string // the name that the volume gets once it is complete
	Config    map[string]string
	Source    string // identifies the data's origin; if set, the volume survives a failure, and a FillAll with the same Source resumes it
}

// PartialOf returns the Partial for importing data into v, which must be a volume that belongs to a stack (a common volume).
func (s *Store) PartialOf(v renderer.Volume, at inventory.Location) Partial {
	config := inventory.Patched(commonTags(v), map[string]string{app.KeyRun: s.Run}) // s.Run is the ID of this apply
	return Partial{Location: at, Owner: v.Common.Owner, FinalName: v.Common.Name(), Config: config}
}

// Name returns the temporary name that the volume has while it is being filled.
func (p Partial) Name() string {
	return fmt.Sprintf("%s%.8x", partialPrefixFor(p.Owner), sha256.Sum256([]byte(p.FinalName)))
}

// EditPartial calls edit with access to the files of a volume that is being filled.
func (s *Store) EditPartial(ctx context.Context, p Partial, edit func(incus.VolumeEditor) error) error {
	return s.at(p.Location).EditStoragePoolVolume(ctx, p.Pool, p.Name(), edit)
}

// FillAll creates the volumes under their temporary names, calls fill, and then gives them their final names and tags. fill may leave the volumes
// attached to an instance. After a failure, FillAll deletes the volumes that have no Source.
func (s *Store) FillAll(ctx context.Context, all []Partial, fill func() error) (err error) {
	defer func() {
		for _, p := range all {
			if err != nil {
				err = errors.Join(err, s.cleanUpPartial(context.WithoutCancel(ctx), p))
			}
		}
	}()

	for _, p := range all {
		if err := s.CreatePartial(ctx, p); err != nil {
			return err
		}
	}
	if err := fill(); err != nil {
		return err
	}
	for _, p := range all {
		if err := s.finishPartial(context.WithoutCancel(ctx), p); err != nil {
			return fmt.Errorf("could not give volume %s its name: %w", p.FinalName, err)
		}
	}
	return nil
}

// cleanUpPartial deletes a partial volume after a failure. A volume with a Source is only detached, so that a later FillAll can resume it.
func (s *Store) cleanUpPartial(ctx context.Context, p Partial) error {
	if p.Source == "" {
		return s.Discard(ctx, p.Location, p.Name())
	}
	_, err := s.detachFromAll(ctx, p.Location, p.Name())
	_, err = retry.Gone(err) // ignore "not found"
	return err
}

// description returns the volume's description in Incus, by which CanResume recognizes its Source.
func (p Partial) description() string {
	if p.Source == "" {
		return "volume " + p.FinalName
	}
	return "volume " + p.FinalName + " from " + p.Source
}

// CanResume reports whether an earlier FillAll from the same Source has left a volume that can be resumed.
func (s *Store) CanResume(ctx context.Context, p Partial) (bool, error) {
	if p.Source == "" {
		return false, nil
	}
	have, _, err := s.at(p.Location).GetStoragePoolVolume(ctx, p.Pool, p.Name())
	if err != nil {
		_, err = retry.Gone(err) // ignore "not found"
		return false, err
	}
	return have.Description == p.description(), nil
}

// EndDownload detaches a volume that is being filled, before another program changes its files. A later FillAll doesn't resume it, because a download
// would not undo those changes.
func (s *Store) EndDownload(ctx context.Context, p Partial) error {
	if _, err := s.detachFromAll(ctx, p.Location, p.Name()); err != nil {
		return err
	}
	have, etag, err := s.at(p.Location).GetStoragePoolVolume(ctx, p.Pool, p.Name())
	if err != nil {
		return err
	}
	p.Source = ""
	put := have.Put()
	put.Description = p.description()
	return s.at(p.Location).UpdateStoragePoolVolume(ctx, p.Pool, p.Name(), put, etag)
}

// CreatePartial creates the volume under its temporary name, unless it can be resumed. It leaves out the tags, so that no App finds the volume yet.
func (s *Store) CreatePartial(ctx context.Context, p Partial) error {
	if err := s.createPartial(ctx, p); err != nil {
		return fmt.Errorf("could not create volume %s in %s: %w", p.FinalName, p.Location, err)
	}
	return nil
}

func (s *Store) createPartial(ctx context.Context, p Partial) error {
	switch canResume, err := s.CanResume(ctx, p); {
	case err != nil:
		return err
	case canResume: // update the size, because the earlier attempt may have run out of space
		return s.setTags(ctx, s.at(p.Location), p.Pool, p.Name(), map[string]string{"size": p.Config["size"]})
	case p.Source != "": // an attempt from another source may have left the volume behind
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

// finishPartial detaches a filled volume, and gives it its tags and its final name.
func (s *Store) finishPartial(ctx context.Context, p Partial) error {
	if _, err := s.detachFromAll(ctx, p.Location, p.Name()); err != nil {
		return err
	}
	if err := s.setTags(ctx, s.at(p.Location), p.Pool, p.Name(), p.Config); err != nil {
		return err
	}
	return s.at(p.Location).RenameStoragePoolVolume(ctx, p.Pool, p.Name(), p.FinalName)
}

// DeletePartials deletes all partial volumes of an App or a stack.
func (s *Store) DeletePartials(ctx context.Context, owner string) error {
	return s.DiscardNamed(ctx, func(name string) bool { return IsPartialOf(owner, name) })
}

// IsPartialOf reports whether name is the temporary name of a partial volume of the given App or stack.
func IsPartialOf(owner, name string) bool { return strings.HasPrefix(name, partialPrefixFor(owner)) }

// MarkCopied is for a partial volume that is created as a clone instead of by FillAll, as during a backup. Such a clone has the phase tag app.Copying, with
// which deleting it would first wait for all copy operations in the project. MarkCopied removes that tag once the copy is complete.
func (s *Store) MarkCopied(ctx context.Context, p Partial) error {
	return s.setTags(ctx, s.at(p.Location), p.Pool, p.Name(), map[string]string{app.KeyPhase: ""})
}

// IsPartial reports whether name is the temporary name of any partial volume.
func IsPartial(name string) bool { return strings.HasPrefix(name, partialPrefix) }
