// Package space finds what takes the space of a server, and what is left over. It deletes nothing.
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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Item is something on the server. Its JSON is the output of `homelabops df`.
type Item struct {
	Kind   string  `json:"kind"`
	Name   string  `json:"name"`
	Owner  string  `json:"owner"`
	Bytes  *uint64 `json:"bytes"` // nil if Incus doesn't tell
	Note   string  `json:"note"`
	Delete string  `json:"delete"` // the command that deletes it, if it is left over
	// Protects is set for a history, which keeps other major versions away from data that may still exist.
	Protects bool `json:"protects_data"`
}

// List returns the items of a project. Their commands work in this order.
func List(ctx context.Context, server *incus.Client, leases *lease.Leases) ([]Item, error) {
	f, gauges, err := read(ctx, server, leases)
	if err != nil {
		return nil, err
	}

	all := []Item{}
	for _, g := range gauges {
		note := fmt.Sprintf("%d%% used, %s free", g.Percent(), humanize.IBytes(g.Free()))
		all = append(all, Item{Kind: "pool", Name: onNode(g.Pool, g.Node), Bytes: &g.Used, Note: note})
	}
	networks, err := networkItems(ctx, server)
	return append(all, slices.Concat(networks, f.volumeItems(), f.folderItems(), f.pointItems(), f.imageItems(), f.profileItems())...), err
}

func onNode(name, node string) string {
	if node == "" {
		return name
	}
	return name + " on " + node
}

func (f serverState) volumeItems() (all []Item) {
	for _, v := range f.volumes {
		item := Item{Kind: "volume", Name: onNode(v.pool+"/"+v.Name, v.node), Owner: f.ownerOf(v), Bytes: v.bytes}
		if v.Config[app.KeyLog] != "" {
			item.Kind = "log"
		}
		if len(v.UsedBy) == 0 {
			item.Note = "not mounted"
		}

		command := []string{"incus", "storage", "volume", "delete", "--project", f.project, v.pool, v.Name}
		if v.node != "" {
			command = append(command, "--target", v.node)
		}
		if f.isLeftVolume(v) {
			item.Delete = shellquote.Join(command...)
		}
		all = append(all, item)
	}
	return all
}

// folderItems has no commands, because another cluster may use the same storage.
func (f serverState) folderItems() (all []Item) {
	for _, p := range f.profiles {
		item := Item{Kind: "folder", Owner: rollout.OwnerOfHistory(f.project, p.Profile), Note: "in shared storage"}
		if item.Owner == "" {
			continue
		}
		if f.isLeftProfile(item.Owner) {
			item.Note += ", kept by a destroy"
		}

		for _, folder := range plan.ParseHistory(p.Config).SharedPaths() {
			item.Name = folder
			all = append(all, item)
		}
	}
	return all
}

func (f serverState) pointItems() (all []Item) {
	for _, v := range f.volumes {
		for _, name := range v.points {
			if at := slices.IndexFunc(all, func(item Item) bool { return item.Name == name }); at >= 0 {
				all[at].Note += ", " + v.Name
			} else {
				all = append(all, Item{Kind: "restore point", Name: name, Owner: f.ownerOf(v), Note: "of " + v.Name})
			}
		}
	}
	return all
}

func (f serverState) imageItems() (all []Item) {
	for _, i := range f.images {
		item := Item{Kind: "image", Name: fmt.Sprintf("%.12s", i.Fingerprint), Bytes: new(uint64(max(i.Size, 0))), Note: i.Properties["description"]}
		if i.UpdateSource != nil {
			item.Note, _, _ = strings.Cut(i.UpdateSource.Alias, "@")
		}
		if f.isLeftImage(i) {
			item.Delete = shellquote.Join("incus", "image", "delete", "--project", f.project, item.Name)
		}
		all = append(all, item)
	}
	return all
}

// profileItems returns only those that are left over, because profiles take no space.
func (f serverState) profileItems() (all []Item) {
	for _, p := range f.profiles {
		item := Item{Kind: "profile", Name: p.Name, Owner: rollout.OwnerOfHistory(f.project, p.Profile), Note: "a lock"}
		if p.Config[app.KeyHistory] != "" {
			item.Protects = true
			item.Note = "the versions that have run on data outside volumes"
		}
		if f.isLeftProfile(item.Owner) {
			item.Delete = shellquote.Join("incus", "profile", "delete", "--project", f.lockProject, p.Name)
			all = append(all, item)
		}
	}

	if f.isDeserted() && f.lockProject == lease.DefaultProject {
		all = append(all, Item{Kind: "project", Name: f.lockProject, Note: "for locks", Delete: "incus project delete " + f.lockProject})
	}
	return all
}
