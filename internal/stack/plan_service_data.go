package stack

import (
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file holds predicates about a single service, mostly about its access to data. plan_strategy.go and plan_rolling.go use them to decide which
// services must stop for an update.

// restartsDependents reports whether other services must restart after this service is updated, because they ask for that or wait for it to complete.
func (s ServiceChange) restartsDependents() bool {
	return s.compose.Followed || s.compose.Ends == app.MustEnd
}

// onlyWaits reports whether the service is a job that touches no data during the change. Its new instance runs nothing before the commit, but the
// provider may have to prepare its volumes.
func (s ServiceChange) onlyWaits() bool {
	if s.Removed() || !s.compose.IsJob() || s.mayChangeIDMapping() {
		return false
	}
	if s.existing != nil {
		return !s.changesMounts()
	}
	needsPreparing := func(v renderer.Volume) bool {
		return v.Common != nil && (len(v.Common.Files) > 0 || v.Common.Folder != "")
	}
	return !slices.ContainsFunc(s.Want.App.Volumes, needsPreparing)
}

// hasData reports whether the service mounts a volume, or can write to a server folder or a network share.
func (s ServiceChange) hasData() bool { return len(s.Want.App.Volumes) > 0 || s.writesOutsideVolumes() }

// writesData is like hasData, but ignores read-only volumes.
func (s ServiceChange) writesData() bool {
	return s.writesOutsideVolumes() || slices.ContainsFunc(s.Want.App.Volumes, func(v renderer.Volume) bool { return !v.ReadOnly })
}

// writesOutsideVolumes reports whether the service can write to a server folder or a network share.
func (s ServiceChange) writesOutsideVolumes() bool {
	return app.HasDataDisk(s.Want.App.Devices) || len(s.Want.App.Container.Options.WrittenShares()) > 0
}

// sharesVolumeWith reports whether other mounts one of the current volumes of s, before or after the change. s must not be a new service.
func (s ServiceChange) sharesVolumeWith(other ServiceChange) bool {
	isOwn := func(name string) bool { return slices.Contains(s.existing.Volumes, name) }
	if other.existing != nil && slices.ContainsFunc(other.existing.Volumes, isOwn) {
		return true
	}
	return slices.ContainsFunc(other.Want.App.Volumes, func(v renderer.Volume) bool { return isOwn(other.Want.VolumeName("0", v)) }) // "0" is the first replica
}

// keepsImage reports whether the service exists and keeps both its image name and its build.
func (s ServiceChange) keepsImage() bool {
	return s.existing != nil && s.existing.Image == s.Want.App.Image && s.movedTag == nil
}

// changesMounts reports whether the service's mounts, or the local files that are copied into them, change. The provider may then write to the
// service's volumes.
func (s ServiceChange) changesMounts() bool {
	if s.changesSharedFolders() {
		return true
	}

	now := shortDigests(s.compose.Keys)
	return len(s.Want.App.Volumes) > 0 &&
		slices.ContainsFunc([]string{"files", "volumes", "modes", "adopt_folders"}, func(key string) bool { return now[key] != s.existing.KeyDigests[key] })
}

// mayChangeIDMapping reports whether the service's volumes may need different settings for mapping user IDs. Incus only changes those while no instance uses
// the volume.
func (s ServiceChange) mayChangeIDMapping() bool {
	// The mapping can be set in the service's own configuration, or in any profile, whose contents a plan doesn't know.
	return len(s.Want.App.Volumes) > 0 && (volume.HasOwnIDs(s.Want.App.Config) || !slices.Equal(s.Want.App.Profiles, []string{"default"}))
}

// canWriteData reports whether the service can write to a volume or a folder, either directly or through the services that it can reach. seen holds
// the services already visited, and should initially be empty.
func (c Change) canWriteData(s ServiceChange, visited map[string]bool) bool {
	if visited[s.Name] || s.Removed() {
		return false
	}
	visited[s.Name] = true
	for key := range c.Overrides[s.Name].Config {
		if strings.HasPrefix(key, "environment.") { // the variable may refer to any service
			return true
		}
	}
	return s.writesData() || slices.ContainsFunc(c.Services, func(other ServiceChange) bool {
		return slices.Contains(s.compose.Reaches, other.Name) && c.canWriteData(other, visited)
	})
}
