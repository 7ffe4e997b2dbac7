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

// The provider recognizes the volumes of an App or a stack by their names and tags. This file extracts that identity from a volume, so that a copy
// under another name or on another server, such as a restored backup, can take the volume's place.

// Identity is the name and the portable configuration of a volume that the provider manages. Its JSON field names are stored in backups.
type Identity struct {
	Name   string            `json:"name"`
	Config map[string]string `json:"config"`
}

// portableKeys are the configuration keys that describe a volume's data, and so stay valid for a copy in any pool.
var portableKeys = []string{
	app.KeyFormat, app.KeyApp, app.KeyStack, app.KeyReplica, app.KeyVolume, app.KeyRetain, app.KeyPhase, app.KeyDockerName, app.KeyDatabase, app.KeyCopied,
	app.KeyImported, app.KeyAdopted, app.KeyLastWrite, app.KeyHistory, incus.ShiftedKey, "size",
}

// Identity returns the name and the configuration that a copy in any pool needs to take the place of v.
func (v Stored) Identity() Identity {
	config := maps.Clone(app.InCurrentFormat(v.Config))
	maps.DeleteFunc(config, func(key, _ string) bool { return !slices.Contains(portableKeys, key) })
	return Identity{v.Name, config}
}

// NewestHistory returns the most recent of the histories that are recorded on the volumes. A history lists the image builds that have run on the
// data.
func NewestHistory(volumes []Stored) (newest plan.History) {
	for _, v := range volumes {
		if h := plan.ParseHistory(v.Config); h.Serial > newest.Serial { // a later history has a higher serial number
			newest = h
		}
	}
	return newest
}

// Owner returns the name of the App or the stack that the volume belongs to.
func (i Identity) Owner() string { return cmp.Or(i.Config[app.KeyApp], i.Config[app.KeyStack]) }

// WithOwner returns the identity that the volume would have if its App or stack were named newOwner.
func (i Identity) WithOwner(newOwner string) Identity {
	config := maps.Clone(i.Config)
	for _, key := range []string{app.KeyApp, app.KeyStack} {
		if config[key] != "" {
			config[key] = newOwner
		}
	}
	// app.KeyDockerName is the name that Docker would give the volume, which is "<stack>_<key>" unless the Compose file sets another.
	if key, isDefaultName := strings.CutPrefix(config[app.KeyDockerName], i.Owner()+"_"); isDefaultName {
		config[app.KeyDockerName] = newOwner + "_" + key
	}
	return Identity{newOwner + strings.TrimPrefix(i.Name, i.Owner()), config}
}

// Is reports whether i identifies the configured volume v of the given App and replica.
func (i Identity) Is(appName, replica string, v renderer.Volume) bool {
	if common := v.Common; common != nil { // a volume of a stack, whose name in Docker identifies it even if its key has changed
		sameDockerName := common.Named != "" && i.Config[app.KeyDockerName] == common.Named
		return i.Config[app.KeyStack] == common.Owner && (i.Config[app.KeyVolume] == common.Key || sameDockerName)
	}
	return i.Config[app.KeyApp] == appName && i.Config[app.KeyVolume] == v.Name && (v.Shared || i.Config[app.KeyReplica] == replica)
}

// Same reports whether both identities are for the same configured volume of the same App or stack and replica. Their names may still differ, because a
// name can include a generation number that tells a volume from the one that it replaces.
func (i Identity) Same(other Identity) bool {
	differs := func(key string) bool { return i.Config[key] != other.Config[key] }
	return !slices.ContainsFunc([]string{app.KeyApp, app.KeyStack, app.KeyReplica, app.KeyVolume}, differs)
}

// Untagged returns the configuration for a new volume that has the same storage settings as config, but belongs to no App.
func Untagged(config map[string]string) map[string]string {
	all := map[string]string{}
	for key, value := range config {
		if prefix, _, _ := strings.Cut(key, "."); !slices.Contains([]string{"user", "volatile", "snapshots", "initial"}, prefix) {
			all[key] = value
		}
	}
	return all
}

// SpareFor describes a volume that is yet to be filled and then becomes a spare of v: a separate volume whose snapshots count as restore points of v.
// The spare's name is v's with suffix. owner is the App or the stack that cleans it up if it is never completed.
func SpareFor(v Stored, owner, suffix string) Partial {
	config := inventory.Patched(Untagged(v.Config), map[string]string{spareKey: v.Name})
	return Partial{Location: v.Location, Owner: owner, FinalName: withSuffix(v.Name, suffix), Config: config}
}

// DataVolumes returns the volumes that contain the current data of the stack named owner and of the given Apps. If a configured volume exists more than
// once, it prefers the one in use, and then the newer one. pools names further pools to search if the client isn't allowed to list all pools.
func (s *Store) DataVolumes(ctx context.Context, pools []string, owner string, apps []string) (data []Stored, err error) {
	all, err := s.Where(ctx, pools, NamesOf(append([]string{owner}, apps...)...), func(v Stored) bool {
		belongsToStack := owner != "" && v.Config[app.KeyStack] == owner && v.Name == owner+"-"+v.Config[app.KeyVolume]
		belongsToApp := slices.Contains(apps, v.Config[app.KeyApp]) && strings.HasPrefix(v.Name, v.Config[app.KeyApp]+"-")
		isIncompleteCopy := len(v.UsedBy) == 0 && v.Config[app.KeyPhase] == string(app.Copying)
		return (belongsToStack || belongsToApp) && !isIncompleteCopy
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
