package volume

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file has what makes a volume that of an App, for copies under another name or on another server.

// Identity is the name and the settings of a managed volume. Its JSON names are part of a backup.
type Identity struct {
	Name   string            `json:"name"`
	Config map[string]string `json:"config"`
}

// portable are the keys that describe a volume's data, and not its pool or its history.
var portable = []string{
	app.KeyFormat, app.KeyApp, app.KeyStack, app.KeyReplica, app.KeyVolume, app.KeyRetain, app.KeyPhase, app.KeyNamed, app.KeyData, app.KeyCopied,
	app.KeyImported, app.KeyAdopted, app.KeyLastWrite, app.KeyHistory, incus.ShiftedKey, "size",
}

// Identity returns what a copy in any pool needs to take the place of the volume.
func (v Stored) Identity() Identity {
	config := maps.Clone(app.Current(v.Config))
	maps.DeleteFunc(config, func(key, _ string) bool { return !slices.Contains(portable, key) })
	return Identity{v.Name, config}
}

// NewestHistory returns the history of those volumes that were mounted last.
func NewestHistory(volumes []Stored) (newest plan.History) {
	for _, v := range volumes {
		if h := plan.ParseHistory(v.Config); h.Serial > newest.Serial {
			newest = h
		}
	}
	return newest
}

// Holder returns the App, or the owner of a common volume.
func (i Identity) Holder() string { return cmp.Or(i.Config[app.KeyApp], i.Config[app.KeyStack]) }

// For returns the identity that the volume would have if its Holder had another name.
func (i Identity) For(holder string) Identity {
	config := maps.Clone(i.Config)
	for _, key := range []string{app.KeyApp, app.KeyStack} {
		if config[key] != "" {
			config[key] = holder
		}
	}
	if key, usual := strings.CutPrefix(config[app.KeyNamed], i.Holder()+"_"); usual {
		config[app.KeyNamed] = holder + "_" + key
	}
	return Identity{holder + strings.TrimPrefix(i.Name, i.Holder()), config}
}

// Is reports whether this is a configured volume of a replica.
func (i Identity) Is(name, replica string, v renderer.Volume) bool {
	if of := v.Common; of != nil {
		return i.Config[app.KeyStack] == of.Owner && (i.Config[app.KeyVolume] == of.Key || (of.Named != "" && i.Config[app.KeyNamed] == of.Named))
	}
	return i.Config[app.KeyApp] == name && i.Config[app.KeyVolume] == v.Name && (v.Shared || i.Config[app.KeyReplica] == replica)
}

// Same reports whether two volumes have the same task. Their names may have different generations.
func (i Identity) Same(other Identity) bool {
	differs := func(key string) bool { return i.Config[key] != other.Config[key] }
	return !slices.ContainsFunc([]string{app.KeyApp, app.KeyStack, app.KeyReplica, app.KeyVolume}, differs)
}

// Untagged returns the settings for a new volume like another one in its pool, which belongs to no App.
func Untagged(config map[string]string) map[string]string {
	all := map[string]string{}
	for key, value := range config {
		if prefix, _, _ := strings.Cut(key, "."); !slices.Contains([]string{"user", "volatile", "snapshots", "initial"}, prefix) {
			all[key] = value
		}
	}
	return all
}

// SpareFor returns a Partial whose snapshots count as those of a volume.
func SpareFor(v Stored, owner, suffix string) Partial {
	config := inventory.Patched(Untagged(v.Config), map[string]string{spareKey: v.Name})
	return Partial{Location: v.Location, Owner: owner, Final: withSuffix(v.Name, suffix), Config: config}
}

// WithData returns the volumes that have the present data of an owner, and of some Apps. See Named for pools.
func (s *Store) WithData(ctx context.Context, pools []string, owner string, apps []string) (data []Stored, err error) {
	all, err := s.Where(ctx, pools, NamesOf(append([]string{owner}, apps...)...), func(v Stored) bool {
		ours := (owner != "" && v.Config[app.KeyStack] == owner && v.Name == owner+"-"+v.Config[app.KeyVolume]) ||
			(slices.Contains(apps, v.Config[app.KeyApp]) && strings.HasPrefix(v.Name, v.Config[app.KeyApp]+"-"))
		return ours && (len(v.UsedBy) > 0 || v.Config[app.KeyPhase] != string(app.Copying))
	})
	for _, v := range all {
		switch at := slices.IndexFunc(data, func(other Stored) bool { return other.Identity().Same(v.Identity()) }); {
		case at < 0:
			data = append(data, v)
		case len(data[at].UsedBy) == 0 && (len(v.UsedBy) > 0 || v.newerThan(data[at])):
			data[at] = v
		}
	}
	return data, err
}
