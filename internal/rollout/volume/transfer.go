package volume

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// Transfer takes the volumes of a stack to another node. Each copy has the name of its source, so that the new instances can be created before
// the downtime. The sources stay as they are for a rollback. See move_states.go for which of the two counts.
type Transfer struct{ set *Set }

// TransferTo returns the Transfer of some volumes. It changes nothing.
func (s *Store) TransferTo(ctx context.Context, node string, volumes []Stored) (*Transfer, error) {
	pools, err := fleet.Pools(ctx, s.Incus, s.KnownPools...)
	if err != nil {
		return nil, err
	}
	store := &Store{Env: s.Env, Project: s.Project, Cluster: true, CopiesAhead: true, Pools: pools} // each Incus that runs stacks copies ahead
	set := store.Of(Replica{Node: node})
	for _, v := range volumes {
		to := inventory.Place{Pool: v.Pool, Node: node}
		set.copies = append(set.copies, &dataCopy{Volume: Volume{Name: v.Name, Pool: v.Pool}, from: v.Place, to: to, inPlace: true})
	}
	return &Transfer{set}, nil
}

// CopyAhead makes the first copies while the stack runs. It can take a long time and can be cancelled.
func (t *Transfer) CopyAhead(ctx context.Context) error { return t.set.CopyAhead(ctx) }

// Complete copies what has changed since, and what belongs to the restore point. All instances must be stopped. rollout is the ID with whose
// commit the copies become the stack's data.
func (t *Transfer) Complete(ctx context.Context, rollout string) error {
	if err := t.set.Copy(ctx); err != nil {
		return err
	}
	for _, c := range t.set.copies {
		if err := t.set.store.setTags(ctx, t.set.store.at(c.to), c.Pool, c.Name, map[string]string{app.KeyMove: rollout}); err != nil {
			return fmt.Errorf("could not mark the copy of volume %s as complete: %w", c.Name, err)
		}
	}
	return nil
}

// startEmpty puts an empty volume in the place of a first copy that has failed.
func (s *Set) startEmpty(ctx context.Context, c *dataCopy) error {
	source, err := s.readSource(ctx, c)
	if err != nil {
		return err
	}
	config, err := s.copyConfig(c, source)
	if err != nil {
		return err
	}
	switch have, _, err := s.store.at(c.to).GetStoragePoolVolume(ctx, c.Pool, c.Name); {
	case errors.Is(err, incus.ErrNotFound):
	case err != nil:
		return err
	case have.Config[app.KeyMove] != ahead:
		return fmt.Errorf("%w: a volume with this name already exists there", inventory.ErrExists)
	default:
		if err := s.store.deleteCopy(ctx, c.to, have); err != nil {
			return err
		}
	}
	c.under, c.ahead = c.Name, true
	at := s.store.at(c.to)
	if err := at.CreateStoragePoolVolume(ctx, c.Pool, incus.StorageVolume{Name: c.Name, Description: source.Description, Config: config}); err != nil {
		return err
	}
	return s.store.setTags(ctx, at, c.Pool, c.Name, map[string]string{incus.LastIDMapKey: config[incus.LastIDMapKey]}) // a refresh keeps the settings
}
