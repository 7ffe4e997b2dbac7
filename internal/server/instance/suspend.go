package instance

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Volumes says what a suspension does with the volumes of an instance. The lists contain devices.
type Volumes struct {
	Untouched []string // see inventory.Suspension
	Detach    []string // for a replacement on another node
	Point     string   // see inventory.Suspension
	// KeepsMAC is for a replacement on a bridge of another node. Incus ends a lease only when it deletes an instance with its MAC address.
	KeepsMAC bool
}

// Suspend frees a stopped instance's volumes and addresses for its replacement. It removes the addresses, disables autostart, and saves the
// previous settings in a tag; see inventory.Suspension. If noStart is set, Incus also refuses a manual start.
func (c *Client) Suspend(ctx context.Context, name string, noStart bool, volumes Volumes) error {
	return c.edit(ctx, name, func(raw *incus.Instance, put *incus.InstancePut) (bool, error) {
		return true, suspend(raw, put, noStart, volumes)
	})
}

func suspend(raw *incus.Instance, put *incus.InstancePut, noStart bool, volumes Volumes) error {
	devices := inventory.WithoutRelays(raw.Devices) // after a rollback, a relay would accept clients while nothing listens yet
	s, _, _ := inventory.SuspensionOf(raw)
	if !inventory.IsSuspended(raw) { // otherwise an interrupted apply has already saved the settings
		before := inventory.Given(raw)
		s = inventory.Suspension{Devices: devices, LastUsed: raw.LastUsedAt, Config: inventory.HardwareAddresses(before)}
		s.Config[inventory.BootKey], s.Config[inventory.CloudInitKey] = before[inventory.BootKey], before[inventory.CloudInitKey]
	}
	s.Untouched, s.Point = volumes.Untouched, volumes.Point
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}

	put.Devices, _ = app.WithoutAddresses(devices)
	for _, device := range volumes.Detach {
		delete(put.Devices, device)
	}
	put.Config = inventory.WithBoot(put.Config, inventory.NoBoot)
	if !volumes.KeepsMAC {
		put.Config = withNewHardwareAddresses(put.Config)
	}
	put.Config[app.KeySuspension] = string(text)
	if noStart {
		put.Config[inventory.NoStartKey] = "true"
	}
	return nil
}

// restoreCloudInitID gives an instance its previous cloud-init ID, so that cloud-init doesn't run its commands again on existing data. A
// project with a restriction or a limit forbids that. This is not an error: the instance works without it, and the plan has warned.
func (c *Client) restoreCloudInitID(ctx context.Context, name string, raw *incus.Instance, id string) error {
	err := c.replaceKeys(ctx, name, raw, map[string]string{inventory.CloudInitKey: id})
	if errors.Is(err, incus.ErrRestricted) {
		return nil
	}
	return err
}

// withNewHardwareAddresses returns a copy of config with random MAC addresses. Deleting the keys is not enough: Incus 6.0 and 7.0 keep a
// device's MAC address if the same update changes the device.
func withNewHardwareAddresses(config map[string]string) map[string]string {
	config = maps.Clone(config)
	for key := range inventory.HardwareAddresses(config) {
		random := make([]byte, 3)
		_, _ = rand.Read(random)                                                              // never fails
		config[key] = fmt.Sprintf("10:66:6a:%02x:%02x:%02x", random[0], random[1], random[2]) // Incus's prefix
	}
	return config
}

// EndSuspension restores the devices and configuration that an instance had before Suspend.
func (c *Client) EndSuspension(ctx context.Context, name string) error {
	raw, etag, err := c.Incus.GetInstance(ctx, name)
	if err != nil {
		return err
	}
	s, there, err := inventory.SuspensionOf(raw)
	if err != nil || !there {
		return err
	}
	if id := s.Config[inventory.CloudInitKey]; id != "" && id != raw.Config[inventory.CloudInitKey] {
		if err := c.restoreCloudInitID(ctx, name, raw, id); err != nil {
			return err
		}
		if raw, etag, err = c.Incus.GetInstance(ctx, name); err != nil {
			return err
		}
	}
	put := raw.Put()
	put.Config = maps.Clone(inventory.Given(raw))
	delete(put.Config, app.KeySuspension)
	put.Devices = s.Devices
	return c.Update(ctx, name, put, etag)
}

// SetBoot sets boot.autostart of an instance. An empty value removes the key.
func (c *Client) SetBoot(ctx context.Context, name, value string) error {
	return c.edit(ctx, name, func(raw *incus.Instance, put *incus.InstancePut) (bool, error) {
		put.Config = inventory.WithBoot(put.Config, value)
		return put.Config[inventory.BootKey] != raw.Config[inventory.BootKey], nil
	})
}

// SetAddress gives an instance a fixed address; see inventory.WithAddress.
func (c *Client) SetAddress(ctx context.Context, name string, address netip.Addr, gateway netip.Prefix) error {
	return c.Change(ctx, name, func(raw *incus.Instance) incus.InstancePut {
		put := raw.Put()
		put.Devices = inventory.WithAddress(put.Devices, address, gateway)
		return put
	})
}

// Detach stops an instance and removes devices from it. It succeeds if the instance is already gone.
func (c *Client) Detach(ctx context.Context, i *inventory.Instance, devices []string) error {
	raw, _, err := c.Incus.GetInstance(ctx, i.Name)
	if errors.Is(err, incus.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(devices, func(name string) bool { return raw.Devices[name] != nil }) {
		return nil
	}

	if raw.Status != incus.StatusStopped {
		if err := c.Stop(ctx, i.Name, i.VM); err != nil {
			return err
		}
	}
	return c.Change(ctx, i.Name, func(raw *incus.Instance) incus.InstancePut {
		put := raw.Put()
		put.Devices = maps.Clone(put.Devices)
		for _, name := range devices {
			delete(put.Devices, name)
		}
		return put
	})
}

// MarkRestored records that the volumes of a suspended instance are restored, so that their snapshots can be deleted.
func (c *Client) MarkRestored(ctx context.Context, i *inventory.Instance) error {
	raw, _, err := c.Incus.GetInstance(ctx, i.Name)
	if err != nil {
		return err
	}
	s, _, _ := inventory.SuspensionOf(raw)
	s.Untouched = slices.Sorted(maps.Keys(i.Mounts))
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return c.Tag(ctx, i.Name, raw.Description, map[string]string{app.KeySuspension: string(text)})
}
