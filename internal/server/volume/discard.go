package volume

import (
	"context"
	"errors"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// DiscardNamed calls Discard for the volumes that have some names.
func (s *Store) DiscardNamed(ctx context.Context, names incus.Names) error {
	all, err := s.Named(ctx, nil, names)
	for _, v := range all {
		err = errors.Join(err, s.Discard(ctx, v.Location, v.Name))
	}
	return err
}

// Discard deletes a temporary volume, even if it is attached or still being copied. It succeeds if the volume is gone.
func (s *Store) Discard(ctx context.Context, at inventory.Location, name string) error {
	have, err := s.release(ctx, at, name)
	if err == nil {
		err = s.deleteCopy(ctx, at, have)
	}
	_, err = retry.Gone(err)
	return err
}

// release detaches a volume from its instances, and returns it.
func (s *Store) release(ctx context.Context, at inventory.Location, name string) (*incus.StorageVolume, error) {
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

// editTries allows for the restores of one apply, which all change the same agent.
const editTries = 50

// EditDevices adds or removes devices of an instance that others change too.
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
		if try == editTries || !errors.Is(err, incus.ErrPrecondition) {
			return err
		}
	}
}
