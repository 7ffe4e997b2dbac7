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

// The kinds of an Item.
const (
	VolumeKind = "volume"
	FolderKind = "folder"
)

// Item is a volume or a folder of the server that a stack, an App or an instance mounts.
type Item struct {
	Owner, Kind, Source string
	Good                time.Time // of the latest good backup that has it; zero for none
	Reason              string    // why it has none
	Excluded            []string  // patterns that are left out of it
}

// Coverage returns the data of a project, and what one homelabops_backup has of it.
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
	c.volumes, err = points.Volumes.Where(ctx, project.Pools(), incus.AllNames, func(v volume.Stored) bool { return v.Identity().Holder() != "" })
	if err != nil {
		return nil, err
	}
	all := map[string]Item{}
	for _, raw := range project.Where(func(raw incus.Instance) bool { return raw.Config[app.KeyApp] != "" && raw.Config[app.KeyAgent] == "" }) {
		for _, item := range c.sharesOf(raw) {
			all[item.Owner+" "+item.Kind+" "+item.Source] = item
		}
		for name, device := range raw.Devices {
			if name == app.LogDevice {
				continue
			}
			for _, item := range c.itemsOf(raw, device) {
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

func (c coverage) sharesOf(raw incus.Instance) (all []Item) {
	settings, _ := launcher.Parse(raw.Config[launcher.Key])
	for _, share := range settings.Shares {
		if app.BackupOf(raw.Config).HasShare(share.String()) {
			all = append(all, c.foldersIn(raw, share.String())...)
		} else {
			all = append(all, Item{Owner: ownerOf(raw), Kind: FolderKind, Source: share.String(), Reason: "it is a share that is not in backup.folders"})
		}
	}
	return all
}

type coverage struct {
	name     string
	project  inventory.Project
	statuses map[string]Status
	volumes  []volume.Stored // the managed ones
}

func ownerOf(raw incus.Instance) string {
	return cmp.Or(app.OwnerOf(raw.Config), raw.Config[app.KeyApp])
}

func (c coverage) has(raw incus.Instance) bool {
	return slices.Contains(app.BackupOf(raw.Config).Destinations(), c.name)
}

func (c coverage) itemsOf(raw incus.Instance, device map[string]string) (all []Item) {
	if device["type"] == "disk" && device["pool"] != "" && device["source"] != "" {
		name, _, _ := strings.Cut(device["source"], "/")
		return []Item{c.volume(raw, device["pool"], name)}
	}
	source, isData := app.ServerData(device)
	folders := app.BackupOf(raw.Config).Folders
	if !isData && !slices.Contains(folders, device["source"]) {
		return nil
	}
	return c.foldersIn(raw, cmp.Or(source, device["source"]))
}

// foldersIn returns a mounted folder or share, and the parts of it that the backup has.
func (c coverage) foldersIn(raw incus.Instance, source string) (all []Item) {
	for _, folder := range app.BackupOf(raw.Config).Folders {
		if folder != path.Clean(source) && app.Within(folder, source) {
			all = append(all, c.folder(raw, folder))
		}
	}
	return append(all, c.folder(raw, source))
}

func (c coverage) folder(raw incus.Instance, source string) Item {
	item := Item{Owner: ownerOf(raw), Kind: FolderKind, Source: source}
	tag := app.BackupOf(raw.Config)
	folder := tag.FolderOf(source)
	source = path.Clean(source)
	if tag.IsShared(source) { // backup.exclude has its key
		source = strings.TrimPrefix(source, tag.Shared+"/")
	}
	switch {
	case !c.has(raw):
		item.Reason = elsewhere(tag)
	case folder == "":
		item.Reason = "it is not in backup.folders"
	case slices.ContainsFunc(tag.Exclude, func(entry string) bool { return app.Within(source, strings.TrimSuffix(entry, "/**")) }):
		item.Reason = "it is in backup.exclude"
	default:
		item.Excluded = tag.ExcludedIn(source)
		item.judge(c.statuses[item.Owner], folder)
	}
	return item
}

func (c coverage) volume(raw incus.Instance, pool, name string) Item {
	item := Item{Owner: ownerOf(raw), Kind: VolumeKind, Source: name}
	at := slices.IndexFunc(c.volumes, func(v volume.Stored) bool {
		holder := v.Identity().Holder()
		return v.Pool == pool && v.Name == name && (holder == item.Owner || holder == raw.Config[app.KeyApp])
	})
	if at < 0 {
		item.Reason = "it is an external or existing volume"
		return item
	}
	v := c.volumes[at].Identity()
	tag := app.BackupOf(raw.Config)
	if tag.Source != nil {
		v = AsSeed(v)
	}
	users := c.project.Where(func(user incus.Instance) bool {
		return c.has(user) && slices.Contains(app.Restores(user.Config), item.Owner)
	})
	switch key := v.Config[app.KeyVolume]; {
	case c.has(raw) && tag.Excludes(key):
		item.Reason = "it is in backup.exclude"
	case c.has(raw):
		item.Excluded = tag.ExcludedIn(key)
		item.judge(c.statuses[item.Owner], VolumeKey(v))
	case len(users) > 0:
		item.judge(c.statuses[ownerOf(users[0])], VolumeKey(v))
	default:
		item.Reason = elsewhere(tag)
	}
	return item
}

func elsewhere(tag app.BackupTag) string {
	if tag.To == "" {
		return "its resource has no argument backup"
	}
	return fmt.Sprintf("its backups go to %s", inventory.Joined(tag.Destinations()))
}

// judge completes an item that the backups should have. key is its name in Status.Saved.
func (item *Item) judge(s Status, key string) {
	beforeSaved := s.Saved == nil && item.Kind == VolumeKind // the agent of b3915cf7 saved all volumes
	switch {
	case !s.Good.IsZero() && (beforeSaved || slices.Contains(s.Saved, key)):
		item.Good = s.Good
	case s.Error != "":
		item.Reason = "the backup has failed: " + s.Error
	default:
		item.Reason = "no backup has run since it was added"
	}
}
