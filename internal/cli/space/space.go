// Package space implements `homelabops df`. It lists what uses space on a server, and what is left over from destroyed workloads. It deletes nothing
// itself, but returns the commands that would.
package space

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Item is one row of `homelabops df`, such as a pool, a volume or an image.
type Item struct {
	Kind          string  `json:"kind"`
	Name          string  `json:"name"`
	Owner         string  `json:"owner"`
	Bytes         *uint64 `json:"bytes"` // nil if the size is unknown
	Note          string  `json:"note"`
	DeleteCommand string  `json:"delete"` // the command that deletes the item; set only for a leftover
	// ProtectsData is set for a version history. The provider uses that history to keep a different major version from starting on data outside volumes,
	// and such data may still exist.
	ProtectsData bool `json:"protects_data"`
}

// List returns the items of a project, in an order in which their delete commands can be run.
func List(ctx context.Context, server *incus.Client, leases *lease.Leases) ([]Item, error) {
	s, poolUsage, err := readServer(ctx, server, leases)
	if err != nil {
		return nil, err
	}

	all := []Item{}
	for _, usage := range poolUsage {
		note := fmt.Sprintf("%d%% used, %s free", usage.Percent(), humanize.IBytes(usage.Free()))
		all = append(all, Item{Kind: "pool", Name: onNode(usage.Pool, usage.Node), Bytes: &usage.Used, Note: note})
	}
	networks, err := networkItems(ctx, server)
	return append(all, slices.Concat(networks, s.volumeItems(), s.folderItems(), s.restorePointItems(), s.imageItems(), s.profileItems())...), err
}

func onNode(name, node string) string {
	if node == "" {
		return name
	}
	return name + " on " + node
}

func (s serverState) volumeItems() (all []Item) {
	for _, v := range s.volumes {
		item := Item{Kind: "volume", Name: onNode(v.pool+"/"+v.Name, v.node), Owner: s.ownerOf(v), Bytes: v.bytes}
		if v.Config[app.KeyLog] != "" {
			item.Kind = "log"
		}
		if len(v.UsedBy) == 0 {
			item.Note = "not mounted"
		}

		command := []string{"incus", "storage", "volume", "delete", "--project", s.project, v.pool, v.Name}
		if v.node != "" {
			command = append(command, "--target", v.node)
		}
		if s.isLeftoverVolume(v) {
			item.DeleteCommand = shellquote.Join(command...)
		}
		all = append(all, item)
	}
	return all
}

// folderItems returns the workloads' folders in shared storage. They never get a DeleteCommand, because another cluster may use the same storage.
// The folders are listed in each workload's version history, which the provider stores in an Incus profile.
func (s serverState) folderItems() (all []Item) {
	for _, p := range s.profiles {
		item := Item{Kind: "folder", Owner: retained.OwnerOfHistory(s.project, p.Profile), Note: "in shared storage"}
		if item.Owner == "" {
			continue
		}
		if s.isLeftoverProfile(item.Owner) {
			item.Note += ", kept by a destroy"
		}

		for _, folder := range plan.ParseHistory(p.Config).SharedPaths() {
			item.Name = folder
			all = append(all, item)
		}
	}
	return all
}

// restorePointItems returns one item for each restore point, with a note that lists its volumes.
func (s serverState) restorePointItems() (all []Item) {
	for _, v := range s.volumes {
		for _, name := range v.restorePoints {
			if at := slices.IndexFunc(all, func(item Item) bool { return item.Name == name }); at >= 0 {
				all[at].Note += ", " + v.Name
			} else {
				all = append(all, Item{Kind: "restore point", Name: name, Owner: s.ownerOf(v), Note: "of " + v.Name})
			}
		}
	}
	return all
}

func (s serverState) imageItems() (all []Item) {
	for _, i := range s.images {
		item := Item{Kind: "image", Name: fmt.Sprintf("%.12s", i.Fingerprint), Bytes: new(uint64(max(i.Size, 0))), Note: i.Properties["description"]}
		if i.UpdateSource != nil { // a downloaded image: show its name, without the digest
			item.Note, _, _ = strings.Cut(i.UpdateSource.Alias, "@")
		}
		if s.isLeftoverImage(i) {
			item.DeleteCommand = shellquote.Join("incus", "image", "delete", "--project", s.project, item.Name)
		}
		all = append(all, item)
	}
	return all
}

// profileItems returns the leftover profiles, in which the provider stores locks and version histories. Profiles take no space, so those in use are
// not listed. If no workload remains, it also returns the Incus project that holds the locks, unless the user has chosen that project
// instead of lease.DefaultProject.
func (s serverState) profileItems() (all []Item) {
	for _, p := range s.profiles {
		item := Item{Kind: "profile", Name: p.Name, Owner: retained.OwnerOfHistory(s.project, p.Profile), Note: "a lock"}
		if p.Config[app.KeyHistory] != "" {
			item.ProtectsData = true
			item.Note = "the versions that have run on data outside volumes"
		}
		if s.isLeftoverProfile(item.Owner) {
			item.DeleteCommand = shellquote.Join("incus", "profile", "delete", "--project", s.lockProject, p.Name)
			all = append(all, item)
		}
	}

	if s.hasNoWorkloads() && s.lockProject == lease.DefaultProject {
		all = append(all, Item{Kind: "project", Name: s.lockProject, Note: "for locks", DeleteCommand: "incus project delete " + s.lockProject})
	}
	return all
}
