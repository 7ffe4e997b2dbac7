package volume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Transfer copies the volumes of a stack to another node in two steps: CopyAhead while the stack still runs, and Complete during the downtime.
//
// Each copy has the name of its source from the start, so that the new instances can be created before the downtime. The sources stay unchanged for a
// rollback, and hold the stack's data until the rollout is committed.
type Transfer struct{ set *Set }

// TransferTo prepares a Transfer of the given volumes to node. It changes nothing on the server.
func (s *Store) TransferTo(ctx context.Context, stack, node string, volumes []Stored) (*Transfer, error) {
	pools, err := fleet.Pools(ctx, s.Incus, s.KnownPools...)
	if err != nil {
		return nil, err
	}

	// Every Incus version that can run stacks also supports copying ahead.
	store := &Store{Env: s.Env, Project: s.Project, Cluster: true, CanCopyAhead: true, Pools: pools}
	set := store.Of(Replica{Node: node})
	for _, v := range volumes {
		to := inventory.Location{Pool: v.Pool, Node: node}
		// On btrfs, the finished copy is replaced with a local clone of itself, because a volume with received snapshots could not be moved again.
		// The clone's temporary name is that of a volume that is still being filled (Partial), so that it is cleaned up after an interruption.
		// inPlace makes the copy use its final name from the start.
		clone := Partial{Owner: stack, FinalName: v.Name}.Name()
		set.copies = append(set.copies, &dataCopy{Volume: Volume{Name: v.Name, Pool: v.Pool}, from: v.Location, to: to, inPlace: true, clone: clone})
	}
	return &Transfer{set}, nil
}

// CopyAhead makes the first copies while the stack runs. It can take a long time and can be cancelled.
func (t *Transfer) CopyAhead(ctx context.Context) error { return t.set.CopyAhead(ctx) }

// Complete copies the changes since CopyAhead, including the snapshots of the new restore point. All instances must be stopped. It tags the copies
// with rollout, the ID of the running rollout, so that they become the stack's data as soon as that rollout is committed.
func (t *Transfer) Complete(ctx context.Context, rollout string) error {
	detached, err := t.detach(ctx)
	if err != nil {
		return err
	}

	// A volume without a usable first copy has an empty placeholder, which must make way for a full copy.
	for _, c := range t.set.copies {
		if hasFirstCopy := c.ahead; hasFirstCopy {
			continue
		}
		if err := t.set.deleteIncompleteCopy(ctx, c); err != nil {
			return fmt.Errorf("could not delete the empty copy of volume %s: %w", c.Name, err)
		}
	}
	if err := t.set.Copy(ctx); err != nil {
		return err
	}

	for name, disks := range detached {
		if err := t.set.store.EditDevices(ctx, name, func(devices map[string]map[string]string) { maps.Copy(devices, disks) }); err != nil {
			return fmt.Errorf("could not attach the copied volumes to %s: %w", name, err)
		}
	}
	for _, c := range t.set.copies {
		if err := t.set.store.setTags(ctx, t.set.store.at(c.to), c.Pool, c.Name, map[string]string{app.KeyMove: rollout}); err != nil {
			return fmt.Errorf("could not mark the copy of volume %s as complete: %w", c.Name, err)
		}
	}
	return nil
}

// detach removes the copies from the new instances, so that the copies can be replaced. It returns the removed devices, keyed by instance name and
// then by device name.
func (t *Transfer) detach(ctx context.Context) (map[string]map[string]map[string]string, error) {
	project, err := inventory.ReadProject(ctx, t.set.store.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}

	detached := map[string]map[string]map[string]string{}
	for _, raw := range project.Instances {
		disks := maps.Clone(raw.Devices)
		maps.DeleteFunc(disks, func(_ string, device map[string]string) bool {
			name, _, _ := strings.Cut(device["source"], "/") // the source may be "<volume>/<path>"
			return !slices.ContainsFunc(t.set.copies, func(c *dataCopy) bool {
				return c.to.Node == raw.Location && c.Pool == device["pool"] && c.Name == name
			})
		})
		if len(disks) == 0 {
			continue
		}

		detached[raw.Name] = disks
		err := t.set.store.EditDevices(ctx, raw.Name, func(devices map[string]map[string]string) {
			maps.DeleteFunc(devices, func(name string, _ map[string]string) bool { return disks[name] != nil })
		})
		if err != nil {
			return nil, fmt.Errorf("could not detach the copied volumes from %s: %w", raw.Name, err)
		}
	}
	return detached, nil
}

// deleteIncompleteCopy deletes the incomplete copy or the placeholder on the destination node, if there is one. It returns an error if any other
// volume has the name.
func (s *Set) deleteIncompleteCopy(ctx context.Context, c *dataCopy) error {
	switch have, _, err := s.store.at(c.to).GetStoragePoolVolume(ctx, c.Pool, c.Name); {
	case errors.Is(err, incus.ErrNotFound):
		return nil
	case err != nil:
		return err
	case have.Config[app.KeyMove] != moveIncomplete: // until Complete, both a first copy and a placeholder have that tag
		return fmt.Errorf("%w: a volume with this name already exists there", inventory.ErrExists)
	default:
		return s.store.deleteCopy(ctx, c.to, have)
	}
}

// createPlaceholder creates an empty volume in place of a first copy that has failed, because the new instances can't be created without the volume.
func (s *Set) createPlaceholder(ctx context.Context, c *dataCopy) error {
	source, err := s.readSource(ctx, c)
	if err != nil {
		return err
	}
	config, err := s.copyConfig(c, source)
	if err != nil {
		return err
	}
	return s.store.at(c.to).CreateStoragePoolVolume(ctx, c.Pool, incus.StorageVolume{Name: c.Name, Description: source.Description, Config: config})
}
