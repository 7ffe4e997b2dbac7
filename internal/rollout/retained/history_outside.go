package retained

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// history.go records the builds that have run on a workload's data in tags on its volumes. Some data can't be tagged: a folder on the server, a
// volume that the user manages, or the database of another App. This file stores the history of such data in an Incus profile instead (a
// lease.Note).

// OutsideHistory records the builds that have run on the data of a workload outside its managed volumes.
type OutsideHistory struct {
	plan.History
	Project, Profile string // the profile that stores the history; Project is empty if no history is stored
}

// HowToForget returns the command with which the user can delete the stored history.
func (h OutsideHistory) HowToForget() string {
	return fmt.Sprintf("`incus profile delete --project %s %s`", h.Project, h.Profile)
}

// ReadOutsideHistory returns the stored history of a workload's data outside its volumes.
func (store Store) ReadOutsideHistory(ctx context.Context, w Workload) (OutsideHistory, error) {
	if store.engine.Leases == nil {
		return OutsideHistory{}, nil
	}

	project := store.engine.Project()
	name := w.historyProfile(project)
	text, lockProject, err := store.engine.Leases.ReadNote(ctx, project, name)
	return OutsideHistory{History: plan.ParseHistory(map[string]string{app.KeyHistory: text}), Project: lockProject, Profile: name}, err
}

// historyProfile returns the name of the profile that stores the workload's OutsideHistory.
func (w Workload) historyProfile(project string) string {
	return lease.NameOf("history", project, w.noun(), w.Name)
}

// OwnerOfHistory returns the name of the workload in project whose OutsideHistory is stored in p, or "" if there is none. It tries each word of the
// profile's description as the workload's name, and accepts the word that yields the profile's name.
func OwnerOfHistory(project string, p incus.Profile) string {
	for word := range strings.FieldsSeq(p.Description) {
		for _, w := range []Workload{{Name: word}, {Name: word, IsStack: true}} {
			if w.historyProfile(project) == p.Name {
				return word
			}
		}
	}
	return ""
}

// noun returns "stack" or "App". The result is used in stored names, so changing it changes the storage format (app.Format).
func (w Workload) noun() string {
	if w.IsStack {
		return "stack"
	}
	return "App"
}

// writesOutside reports whether the workload's instances can write to any data other than the given managed volumes.
func (w Workload) writesOutside(managed []volume.Stored) bool {
	if w.SharesNetwork {
		return true
	}

	return slices.ContainsFunc(w.instancesOnData(), func(i *inventory.Instance) bool {
		if !w.IsStack && len(app.Uses(i.Config)) > 0 { // it depends on another App, which may be its database
			return true
		}

		otherDevices := maps.Clone(i.Devices)
		delete(otherDevices, app.LogDevice)
		for device, mounted := range i.Mounts {
			if slices.ContainsFunc(managed, func(v volume.Stored) bool { return v.Name == mounted.Volume }) {
				delete(otherDevices, device)
			}
		}
		// Network shares and volumes in shared storage are not Incus devices. They are in the settings of the launcher, which starts the program.
		settings, _ := launcher.Parse(i.Config[launcher.Key])
		return app.HoldsData(otherDevices) || len(settings.WrittenShares())+len(settings.SharedVolumes) > 0
	})
}

// writeOutsideHistory stores now as the workload's OutsideHistory, unless it equals the stored history, before.
func (store Store) writeOutsideHistory(ctx context.Context, w Workload, before OutsideHistory, now plan.History) error {
	if store.engine.Leases == nil || now.String() == before.String() {
		return nil
	}

	project := store.engine.Project()
	return store.engine.Leases.WriteNote(ctx, project, before.Project, lease.Note{
		Name: before.Profile, Text: now.String(),
		Description: fmt.Sprintf("homelabops: the builds that have last run on the data of %s %s in project %s", w.noun(), w.Name, project),
	})
}
