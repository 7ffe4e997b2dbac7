package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file builds the coverage report of a homelabops_backup: for each volume, server folder and network share that is mounted in the project, it
// reports when the data was last backed up, or why it is not backed up.

// The kinds of an Item.
const (
	VolumeKind = "volume"
	FolderKind = "folder"
)

// Item is an entry of the coverage report: a volume, server folder or network share that a stack, an App or an instance mounts.
type Item struct {
	Owner, Kind, Source string
	LastSuccess         time.Time // time of the latest successful backup that contains the item; zero if there is none
	Reason              string    // why no backup contains the item
	Excluded            []string  // patterns of the files that the backup skips
}

// Coverage returns the coverage report for the homelabops_backup with the given name, sorted by owner, kind and source.
func Coverage(ctx context.Context, points *restore.Store, name string) ([]Item, error) {
	project, err := inventory.ReadProject(ctx, points.Reader.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	agents, err := AgentsIn(project, points, name)
	if err != nil {
		return nil, err
	}

	c := coverage{name: name, project: project, statuses: agents.Statuses()}
	isManaged := func(v volume.Stored) bool { return v.Identity().Owner() != "" } // it belongs to an App or a stack
	c.volumes, err = points.Volumes.Where(ctx, project.Pools(), incus.AllNames, isManaged)
	if err != nil {
		return nil, err
	}

	all := map[string]Item{}
	isWorkload := func(raw incus.Instance) bool { return raw.Config[app.KeyApp] != "" && raw.Config[app.KeyAgent] == "" } // not a backup agent
	for _, raw := range project.Where(isWorkload) {
		for _, item := range c.shareItems(raw) {
			all[item.Owner+" "+item.Kind+" "+item.Source] = item
		}
		for name, device := range raw.Devices {
			if name == app.LogDevice {
				continue
			}
			for _, item := range c.deviceItems(raw, name, device) {
				all[item.Owner+" "+item.Kind+" "+item.Source] = item
			}
		}
	}

	var sorted []Item
	for _, key := range slices.Sorted(maps.Keys(all)) {
		sorted = append(sorted, all[key])
	}
	return sorted, nil
}

// shareItems returns the items for the NFS and SMB shares that an instance mounts.
func (c coverage) shareItems(raw incus.Instance) (all []Item) {
	settings, _ := launcher.Parse(raw.Config[launcher.Key]) // the launcher, the provider's entry point in a container, lists the shares
	for _, share := range settings.Shares {
		if app.BackupOf(raw.Config).HasShare(share.String()) {
			all = append(all, c.folderItems(raw, share.String())...)
		} else {
			reason := whyOutside(raw, share.String(), "it is a share that is not in backup.folders")
			all = append(all, Item{Owner: ownerOf(raw), Kind: FolderKind, Source: share.String(), Reason: reason})
		}
	}
	return all
}

// whyOutside returns the reason why a place of an instance is outside its backups: that it is excluded, or else the given one.
func whyOutside(raw incus.Instance, place, otherwise string) string {
	if app.BackupOf(raw.Config).ExcludesPlace(place) {
		return "it is in backup.exclude"
	}
	return otherwise
}

// coverage holds the inputs of a coverage report.
type coverage struct {
	name     string // name of the homelabops_backup
	project  inventory.Project
	statuses map[string]Status // keyed by owner
	volumes  []volume.Stored   // the volumes that the provider manages
}

// ownerOf returns the name under which an instance is backed up.
func ownerOf(raw incus.Instance) string {
	return cmp.Or(app.StackOf(raw.Config), raw.Config[app.KeyApp])
}

// isBackedUpHere reports whether an instance is configured to be backed up by this homelabops_backup.
func (c coverage) isBackedUpHere(raw incus.Instance) bool {
	return slices.Contains(app.BackupOf(raw.Config).Destinations(), c.name)
}

// deviceItems returns the items for a device of an instance, or nil if the device mounts no data.
func (c coverage) deviceItems(raw incus.Instance, deviceName string, device map[string]string) (all []Item) {
	if device["type"] == "disk" && device["pool"] != "" && device["source"] != "" {
		name, _, _ := strings.Cut(device["source"], "/") // the source may be "<volume>/<path>"
		return []Item{c.volumeItem(raw, deviceName, device["pool"], name)}
	}
	source, isData := app.ServerDataPath(device) // false for system paths, and for devices that mount no folder of the server
	isPlace := len(WritablePlaces(map[string]map[string]string{deviceName: device}, nil)) > 0
	if !isData && !isPlace && !slices.Contains(app.BackupOf(raw.Config).Folders, device["source"]) {
		return nil
	}
	return c.folderItems(raw, cmp.Or(source, device["source"]))
}

// folderItems returns an item for a mounted folder or share, and an item for each of its subfolders that backup.folders lists.
func (c coverage) folderItems(raw incus.Instance, source string) (all []Item) {
	for _, folder := range app.BackupOf(raw.Config).Folders {
		if folder != path.Clean(source) && app.PathIsWithin(folder, source) {
			all = append(all, c.folderItem(raw, folder))
		}
	}
	return append(all, c.folderItem(raw, source))
}

// folderItem returns the item for a folder or a share that an instance mounts.
func (c coverage) folderItem(raw incus.Instance, source string) Item {
	item := Item{Owner: ownerOf(raw), Kind: FolderKind, Source: source}
	config := app.BackupOf(raw.Config)
	folder := config.FolderOf(source) // the entry of backup.folders that contains source
	source = path.Clean(source)
	// A stack can keep its volumes in shared storage, as subfolders of config.SharedFolder. backup.exclude refers to such a volume by the subfolder's name.
	if config.IsShared(source) {
		source = strings.TrimPrefix(source, config.SharedFolder+"/")
	}
	switch {
	case !c.isBackedUpHere(raw):
		item.Reason = notIncludedReason(config)
	case folder == "":
		item.Reason = whyOutside(raw, source, "it is not in backup.folders")
	case config.ExcludesPlace(source) && !config.ExcludesPlace(path.Dir(folder)): // an entry above one of backup.folders leaves that folder in the backup
		item.Reason = "it is in backup.exclude"
	default:
		item.Excluded = config.ExcludedIn(source)
		item.applyStatus(c.statuses[item.Owner], folder)
	}
	return item
}

// volumeItem returns the item for a custom volume that an instance mounts.
func (c coverage) volumeItem(raw incus.Instance, deviceName, pool, name string) Item {
	item := Item{Owner: ownerOf(raw), Kind: VolumeKind, Source: name}
	at := slices.IndexFunc(c.volumes, func(v volume.Stored) bool {
		holder := v.Identity().Owner()
		return v.Pool == pool && v.Name == name && (holder == item.Owner || holder == raw.Config[app.KeyApp])
	})
	if at < 0 {
		item.Reason = whyOutside(raw, deviceName, "it is an external or existing volume")
		return item
	}

	identity := c.volumes[at].Identity()
	config := app.BackupOf(raw.Config)
	// An App whose replicas form a cluster, such as PostgreSQL, is backed up from any one of them. AsSeed therefore removes the replica from the identity.
	if isCluster := config.Source != nil; isCluster {
		identity = AsSeed(identity)
	}

	// The volume may also be backed up as part of a dependent App whose restore points include this owner's data.
	dependents := c.project.Where(func(user incus.Instance) bool {
		return c.isBackedUpHere(user) && slices.Contains(app.RestoreUpstreams(user.Config), item.Owner)
	})
	switch key := identity.Config[app.KeyVolume]; {
	case c.isBackedUpHere(raw) && config.Excludes(key):
		item.Reason = "it is in backup.exclude"
	case c.isBackedUpHere(raw):
		item.Excluded = config.ExcludedIn(key)
		item.applyStatus(c.statuses[item.Owner], VolumeKey(identity))
	case len(dependents) > 0:
		item.applyStatus(c.statuses[ownerOf(dependents[0])], VolumeKey(identity))
	default:
		item.Reason = notIncludedReason(config)
	}
	return item
}

// notIncludedReason explains why an instance is not backed up by this homelabops_backup.
func notIncludedReason(config app.BackupTag) string {
	if config.To == "" {
		return "its resource has no argument backup"
	}
	return fmt.Sprintf("its backups go to %s", inventory.Joined(config.Destinations()))
}

// applyStatus fills in the time of the item's last backup, or else the Reason, from the owner's backup status s. The item must be configured to be
// backed up. key is its name in the status's list of saved folders and volumes.
func (item *Item) applyStatus(s Status, key string) {
	// An agent of the old release b3915cf7 records no such list, but it backs up all volumes.
	savedByOldAgent := s.SavedItems == nil && item.Kind == VolumeKind
	switch {
	case !s.LastSuccess.IsZero() && (savedByOldAgent || slices.Contains(s.SavedItems, key)):
		item.LastSuccess = s.LastSuccess
	case s.Error != "":
		item.Reason = "the backup has failed: " + s.Error
	default:
		item.Reason = "no backup has run since it was added"
	}
}
