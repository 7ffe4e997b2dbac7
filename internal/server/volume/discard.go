package volume

import (
	"context"
	"errors"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// DiscardNamed calls Discard for each volume whose name is selected by names.
func (s *Store) DiscardNamed(ctx context.Context, names incus.Names) error {
	all, err := s.Named(ctx, nil, names)
	for _, v := range all {
		err = errors.Join(err, s.Discard(ctx, v.Location, v.Name))
	}
	return err
}

// Discard deletes a temporary volume. It first detaches the volume from its instances, and waits for a copy that is still in progress. It succeeds if
// the volume is already gone.
func (s *Store) Discard(ctx context.Context, at inventory.Location, name string) error {
	have, err := s.detachFromAll(ctx, at, name)
	if err == nil {
		err = s.deleteCopy(ctx, at, have)
	}
	_, err = retry.Gone(err) // ignore "not found"
	return err
}

// detachFromAll detaches a volume from all instances that use it, and returns the volume.
func (s *Store) detachFromAll(ctx context.Context, at inventory.Location, name string) (*incus.StorageVolume, error) {
	have, _, err := s.at(at).GetStoragePoolVolume(ctx, at.Pool, name)
	if err != nil {
		return nil, err
	}
	users, err := s.users(ctx, have)
	for _, user := range users {
		err = errors.Join(err, s.EditDevices(ctx, user.Name, func(devices map[string]map[string]string) {
			maps.DeleteFunc(devices, func(_ string, device map[string]string) bool {
				return device["pool"] == at.Pool && device["source"] == name
			})
		}))
	}
	return have, err
}

// maxEditAttempts limits the attempts of EditDevices. It is high because all restores of one apply attach their volumes to the same instance, the
// backup agent, and so conflict with each other.
const maxEditAttempts = 50

// EditDevices adds or removes devices of an instance that others may be changing at the same time. After a conflicting write, it reads the instance
// again and repeats edit.
func (s *Store) EditDevices(ctx context.Context, instance string, edit func(map[string]map[string]string)) error {
	readAndWrite := func() error {
		return s.editInstance(ctx, instance, func(put *incus.InstancePut) error {
			edit(put.Devices)
			return nil
		})
	}

	deadline := s.Clock.Now().Add(retry.SwitchTimeout)
	for try := 1; ; try++ {
		err := retry.WhileBusy(ctx, s.Clock, deadline, readAndWrite)
		if try == maxEditAttempts || !errors.Is(err, incus.ErrPrecondition) {
			return err
		}
	}
}
