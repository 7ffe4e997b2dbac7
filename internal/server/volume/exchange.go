package volume

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file restores a snapshot that the pool can't restore in place. ZFS restores only the latest snapshot, and if a tool such as sanoid has taken a
// later one, Incus can neither list nor delete it. The provider then performs an exchange:
//   - It clones the wanted snapshot into a new volume.
//   - It detaches the original from its instances and renames it. The original becomes a spare, a volume that is kept only for its snapshots.
//   - It gives the clone the original's name and tags (the provider's config keys), and attaches it to the instances.

// keyExchange is the tag on an instance whose volume is detached for an exchange. Its value is an exchangeRecord as JSON.
const keyExchange = inventory.ExchangeKey

// exchangeRecord records everything that is needed to finish an exchange after an interruption.
type exchangeRecord struct {
	Pool    string                       `json:"pool"`
	Volume  string                       `json:"volume"`
	Clone   string                       `json:"clone"`   // name of the clone until the exchange
	Spare   string                       `json:"spare"`   // name of the original after the exchange
	Devices map[string]map[string]string `json:"devices"` // the devices that were removed from this instance
}

// canExchange reports whether a volume can be exchanged. The provider must manage the volume and must be able to detach it, so all its users have to
// be instances in this project.
func (s *Store) canExchange(ctx context.Context, place inventory.Location, volume string, isManaged bool) (bool, error) {
	have, _, err := s.at(place).GetStoragePoolVolume(ctx, place.Pool, volume)
	if err != nil || !isManaged {
		return false, err
	}
	// Look for a user that is a profile, or an instance in another project.
	return !slices.ContainsFunc(have.UsedBy, func(user string) bool {
		u, err := url.Parse(user)
		return err != nil || !strings.Contains(u.Path, "/instances/") || cmp.Or(u.Query().Get("project"), s.Project) != s.Project
	}), nil
}

// exchange replaces a volume with a clone of a snapshot. The clone is tagged as an incomplete copy, so that a later apply deletes it if the
// exchange never begins.
func (s *Store) exchange(ctx context.Context, place inventory.Location, volume string, from Source) error {
	client, pool := s.at(place), place.Pool
	have, _, err := client.GetStoragePoolVolume(ctx, pool, volume)
	if err != nil {
		return err
	}
	// The name of a spare contains the time in seconds. If that name is taken, wait for the next second.
	if _, _, err := client.GetStoragePoolVolume(ctx, pool, s.timestampedName(volume)); err == nil {
		if err := s.Clock.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}

	x := exchangeRecord{Pool: pool, Volume: volume, Clone: s.tempCopyName(volume), Spare: s.timestampedName(volume)}
	origin := tag(placeOf(pool, have.Location)) // the original's location as the value of a tag: "pool" or "pool@node"
	config := inventory.Patched(have.Config, map[string]string{app.KeyCopyOf: origin, app.KeyPhase: string(app.Copying)})
	if err = s.delete(ctx, client, pool, x.Clone); err == nil { // an earlier attempt may have left a clone behind
		err = s.CloneSnapshot(ctx, place, from, incus.StorageVolume{Name: x.Clone, Description: have.Description, Config: config})
	}
	if err == nil {
		err = takeSnapshot(ctx, client, pool, x.Clone, from.Snapshot) // a repeated rollback looks for the snapshot on the clone
	}
	if err != nil {
		return fmt.Errorf("the pool restores only the latest snapshot, and the provider could not copy the snapshot to a new volume: %w", err)
	}

	return s.finishExchange(ctx, client, x, nil) // not detached from any instance yet
}

// FinishExchanges completes the exchanges that an interrupted rollback has left unfinished. Call it before anything else uses the App's volumes,
// because in the middle of an exchange, neither the original nor the clone may have the expected name.
func (s *Store) FinishExchanges(ctx context.Context, a inventory.App) error {
	for _, i := range a.Instances() {
		if i.Config[keyExchange] == "" {
			continue
		}
		var x exchangeRecord
		err := json.Unmarshal([]byte(i.Config[keyExchange]), &x)
		if err == nil {
			err = s.finishExchange(ctx, s.on(i.Node), x, []string{i.Name})
		}
		if err != nil {
			return fmt.Errorf("could not finish restoring a volume of %s: %w", i.Name, err)
		}
	}
	return nil
}

// finishExchange performs the remaining steps of an exchange. detached names the instances from which the volume is already detached.
func (s *Store) finishExchange(ctx context.Context, client Incus, x exchangeRecord, detached []string) error {
	// Retry temporary errors here. If the caller repeated the whole restore instead, it might not find the volume under its name.
	err := retry.WhileTemporary(ctx, s.Clock, func() error {
		if err := s.swapNames(ctx, client, x, &detached); err != nil {
			return err
		}
		if err := s.swapTags(ctx, client, x); err != nil {
			return err
		}
		for _, name := range detached {
			if err := s.editInstance(ctx, name, reattach); err != nil {
				return err
			}
		}
		return nil
	})
	if retry.Temporary(err) {
		return errors.New(err.Error()) // hide that the error is temporary: the rollback must not retry, and the next apply continues
	}
	if err != nil {
		return err
	}

	s.Warn("Snapshots moved", "the pool can't restore this data in place, so volume %s was replaced with a copy of it. "+
		"The original is now the volume %s, with all its snapshots and restore points. "+
		"Delete that volume when you no longer need them, not even to undo this restore.", x.Volume, x.Spare)
	return nil
}

// swapNames renames the original to x.Spare and the clone to x.Volume, skipping the steps that are already done. It adds the instances from which it
// detaches the volume to detached.
func (s *Store) swapNames(ctx context.Context, client Incus, x exchangeRecord, detached *[]string) error {
	if _, _, err := client.GetStoragePoolVolume(ctx, x.Pool, x.Clone); err != nil {
		_, err = retry.Gone(err) // if the clone isn't found, it has already been renamed
		return err
	}
	have, _, err := client.GetStoragePoolVolume(ctx, x.Pool, x.Volume)
	if err == nil {
		err = s.detach(ctx, have, x, detached)
	}
	if err == nil {
		err = client.RenameStoragePoolVolume(ctx, x.Pool, x.Volume, x.Spare)
	}
	if err != nil && !errors.Is(err, incus.ErrNotFound) { // if the original isn't found, it has already been renamed
		return err
	}
	return client.RenameStoragePoolVolume(ctx, x.Pool, x.Clone, x.Volume)
}

// detach removes a volume from its instances, because Incus 6.0.4 can't rename an attached volume. The same request saves the removed devices in the
// instance's keyExchange tag.
func (s *Store) detach(ctx context.Context, have *incus.StorageVolume, x exchangeRecord, detached *[]string) error {
	users, err := s.users(ctx, have)
	if err != nil {
		return err
	}
	for _, user := range users {
		if !slices.Contains(*detached, user.Name) {
			*detached = append(*detached, user.Name)
		}
		err := s.editInstance(ctx, user.Name, func(put *incus.InstancePut) error {
			x.Devices = map[string]map[string]string{}
			for name, mounted := range inventory.MountsOf(put.Devices) {
				if mounted.Pool == x.Pool && mounted.Volume == x.Volume {
					x.Devices[name] = put.Devices[name]
					delete(put.Devices, name)
				}
			}
			text, err := json.Marshal(x)
			put.Config[keyExchange] = string(text)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// reattach restores the devices that detach has saved in an instance's keyExchange tag, and removes the tag.
func reattach(put *incus.InstancePut) error {
	text, there := put.Config[keyExchange]
	if !there {
		return nil
	}
	var x exchangeRecord
	err := json.Unmarshal([]byte(text), &x)
	maps.Copy(put.Devices, x.Devices)
	delete(put.Config, keyExchange)
	return err
}

// swapTags makes the clone the App's regular volume, and then tags the original as a spare that no longer belongs to the App.
func (s *Store) swapTags(ctx context.Context, client Incus, x exchangeRecord) error {
	spare, _, err := client.GetStoragePoolVolume(ctx, x.Pool, x.Spare)
	if err != nil || spare.Config[spareKey] == x.Volume { // already tagged as a spare
		_, err = retry.Gone(err) // ignore "not found"
		return err
	}
	// The clone is tagged as an incomplete copy. Give it the original's values of those two tags instead.
	tags := map[string]string{app.KeyCopyOf: spare.Config[app.KeyCopyOf], app.KeyPhase: spare.Config[app.KeyPhase]}
	if err := s.setTags(ctx, client, x.Pool, x.Volume, tags); err != nil {
		return err
	}
	return client.UpdateStoragePoolVolume(ctx, x.Pool, x.Spare, spareSettings(x.Volume, spare.Config), noETag)
}

// editInstance reads an instance, applies edit and writes the result. It skips the write if the configuration and the number of devices are
// unchanged, so edit can add or remove devices, but not modify them.
func (s *Store) editInstance(ctx context.Context, name string, edit func(*incus.InstancePut) error) error {
	raw, etag, err := s.Incus.GetInstance(ctx, name)
	if err != nil {
		return err
	}
	put := raw.Put()
	put.Config, put.Devices = maps.Clone(raw.Config), map[string]map[string]string{}
	maps.Copy(put.Devices, raw.Devices)
	if err := edit(&put); err != nil || (maps.Equal(put.Config, raw.Config) && len(put.Devices) == len(raw.Devices)) {
		return err
	}
	op, err := s.Incus.UpdateInstance(ctx, name, put, etag)
	if err != nil {
		return err
	}
	return op.Wait(ctx)
}
