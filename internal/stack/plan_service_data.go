package stack

import (
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file has the facts about one service from which plan_strategy.go and plan_rolling.go decide.

// isAwaited reports whether other services must start again after this one.
func (s ServiceChange) isAwaited() bool { return s.service.Followed || s.service.Ends == app.MustEnd }

// hasData reports whether a service has a volume, or writes outside them.
func (s ServiceChange) hasData() bool { return len(s.Want.App.Volumes) > 0 || s.writesOutside() }

// writesData is hasData without the volumes that it only reads.
func (s ServiceChange) writesData() bool {
	return s.writesOutside() || slices.ContainsFunc(s.Want.App.Volumes, func(v renderer.Volume) bool { return !v.ReadOnly })
}

// writesOutside reports whether a service can write to a folder of the server or to a share.
func (s ServiceChange) writesOutside() bool {
	return app.HasDataDisk(s.Want.App.Devices) || len(s.Want.App.Container.Options.WrittenShares()) > 0
}

// sharesVolumeWith reports whether another service has one of its volumes, before or after the change.
func (s ServiceChange) sharesVolumeWith(other ServiceChange) bool {
	isOwn := func(name string) bool { return slices.Contains(s.before.Volumes, name) }
	if other.before != nil && slices.ContainsFunc(other.before.Volumes, isOwn) {
		return true
	}
	return slices.ContainsFunc(other.Want.App.Volumes, func(v renderer.Volume) bool { return isOwn(other.Want.VolumeName("0", v)) })
}

func (s ServiceChange) keepsImage() bool {
	return s.before != nil && s.before.Image == s.Want.App.Image && s.movedTag == nil
}

// changesMounts reports whether the mounts of a service or their local files change. The provider may then write to its volumes.
func (s ServiceChange) changesMounts() bool {
	if s.changesSharedFolders() {
		return true
	}

	now := shortDigests(s.service.Keys)
	return len(s.Want.App.Volumes) > 0 &&
		slices.ContainsFunc([]string{"files", "volumes", "modes", "adopt_folders"}, func(key string) bool { return now[key] != s.before.Keys[key] })
}

// changesIDs reports whether the volumes of the service may need other settings, which Incus changes only while nothing uses them.
func (s ServiceChange) changesIDs() bool {
	return len(s.Want.App.Volumes) > 0 && (volume.HasOwnIDs(s.Want.App.Config) || !slices.Equal(s.Want.App.Profiles, []string{"default"}))
}

// leadsToData reports whether a service can write to a volume or a folder, itself or through the services that it reaches.
func (c Change) leadsToData(s ServiceChange, seen map[string]bool) bool {
	if seen[s.Name] || s.Removed() {
		return false
	}
	seen[s.Name] = true
	for key := range c.Overrides[s.Name].Config {
		if strings.HasPrefix(key, "environment.") { // it may name any service
			return true
		}
	}
	return s.writesData() || slices.ContainsFunc(c.Services, func(other ServiceChange) bool {
		return slices.Contains(s.service.Reaches, other.Name) && c.leadsToData(other, seen)
	})
}
