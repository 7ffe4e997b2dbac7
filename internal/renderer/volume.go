package renderer

import (
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Volume returns the App's volume with the given name.
func (a App) Volume(name string) (Volume, bool) {
	for _, v := range a.Volumes {
		if v.Name == name {
			return v, true
		}
	}
	return Volume{}, false
}

// VolumeAt returns the volume that contains a path. If one volume is mounted inside another, it returns the inner one.
func (a App) VolumeAt(p string) (Volume, bool) {
	var found Volume
	for _, v := range a.Volumes {
		if mount := path.Clean(v.Path); app.PathIsWithin(p, mount) {
			if len(mount) > len(path.Clean(found.Path)) || found.Path == "" {
				found = v
			}
		}
	}
	return found, found.Path != ""
}

// OneWriter returns an error if the volume is shared between replicas. App types call it if each instance needs its own data.
func (v Volume) OneWriter() error {
	if !v.Shared {
		return nil
	}
	return Problem{"volumes", "Shared volume", fmt.Sprintf("Each instance needs its own data, but all instances share the volume %q: "+
		"remove shared = true, so that each replica gets its own volume.", v.Name)}
}

// ErrShrinks means that a volume would become smaller, which would destroy data.
var ErrShrinks = errors.New("volumes can't shrink")

// Grows reports whether v.Size is larger than the given current size. It returns ErrShrinks if v.Size is smaller.
func (v Volume) Grows(have string) (bool, error) {
	if v.Size == "" || v.Size == have {
		return false, nil
	}
	want, err := humanize.ParseBytes(v.Size)
	if err != nil {
		return false, fmt.Errorf("invalid size %q", v.Size)
	}
	if have == "" {
		return true, nil
	}
	now, err := humanize.ParseBytes(have)
	if err != nil {
		return false, fmt.Errorf("could not parse the volume's current size, %q", have)
	}
	if want < now {
		return false, fmt.Errorf("its size would change from %s to %s: %w", have, v.Size, ErrShrinks)
	}
	return want > now, nil
}

// UnreplicatedVolumes returns the volumes that each member of a cluster has for itself, and whose data a new member doesn't get.
func (a App) UnreplicatedVolumes(kind Renderer) []Volume {
	cluster, isCluster := kind.(Clustered)
	if !isCluster {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(a.Volumes), func(v Volume) bool {
		return v.Shared || v.Existing != "" || slices.ContainsFunc(cluster.ReplicatedFolders(a), func(folder string) bool {
			containing, _ := a.VolumeAt(folder)
			return containing.Name == v.Name || app.PathIsWithin(v.Path, folder)
		})
	})
}
