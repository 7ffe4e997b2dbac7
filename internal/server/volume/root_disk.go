package volume

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// If an App gets a volume for a folder in which its old instance has kept data on the root disk, the data moves into that volume.

// IsOnRootDisk reports whether no disk or tmpfs of an instance covers a path.
func IsOnRootDisk(i *inventory.Instance, name string) bool {
	for _, device := range i.Devices {
		at := path.Join("/", app.DeviceAsWritten(device)["path"])
		if device["type"] == "disk" && at != "/" && app.PathIsWithin(name, at) {
			return false
		}
	}
	return true
}

// takesOver reports whether a new volume gets its files from the old instance instead of from the new image.
func (s *Set) takesOver(v Volume) bool {
	old := s.Current
	if old == nil || old.VM || s.store.ofStack || s.JoinsCluster || v.Want.Shared || !IsOnRootDisk(old, v.Want.Path) {
		return false
	}
	return slices.ContainsFunc(s.DataFolders, func(folder string) bool { return app.PathsOverlap(folder, v.Want.Path) })
}

// TakeOverFolders copies the data from the root disk of the old instance, which must be stopped, into the new volumes that will cover it.
func (s *Set) TakeOverFolders(ctx context.Context, oldName string) error {
	for _, v := range s.unused {
		if !s.takesOver(v) {
			continue
		}
		s.store.Log(ctx, "copy "+v.Want.Path+" to volume "+v.Name, app.StepLogFields())
		err := s.here().FillStoragePoolVolume(ctx, v.Pool, v.Name, oldName, v.Want.Path, v.Want.Owner == "" && v.Want.Mode == "")
		if err != nil && !errors.Is(err, incus.ErrUnsupported) { // on such a server, the plan has checked that the folder is empty or given up
			return fmt.Errorf("could not move the data in %s to its new volume: %w", v.Want.Path, err)
		}
	}
	return nil
}
