package rollout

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

// A folder of the server, a volume of the user and the database of another App can have no tag of ours. So a note has their history.

// OutsideHistory records the builds that have run on the data of a workload outside its managed volumes.
type OutsideHistory struct {
	plan.History
	Project, Profile string // where it is stored; Project is empty if it isn't
}

// HowToForget returns the command that deletes it.
func (h OutsideHistory) HowToForget() string {
	return fmt.Sprintf("`incus profile delete --project %s %s`", h.Project, h.Profile)
}

// ReadOutsideHistory returns the stored history of a workload's data outside its volumes.
func (e *Engine) ReadOutsideHistory(ctx context.Context, w Workload) (OutsideHistory, error) {
	if e.Leases == nil {
		return OutsideHistory{}, nil
	}

	project := e.reader().Project()
	name := w.noteName(project)
	text, lockProject, err := e.Leases.ReadNote(ctx, project, name)
	return OutsideHistory{History: plan.ParseHistory(map[string]string{app.KeyHistory: text}), Project: lockProject, Profile: name}, err
}

func (w Workload) noteName(project string) string {
	return lease.NameOf("history", project, w.noun(), w.Name)
}

// OwnerOfHistory returns the workload of a project whose OutsideHistory a profile has; empty for none. The name of the profile proves it.
func OwnerOfHistory(project string, p incus.Profile) string {
	for word := range strings.FieldsSeq(p.Description) {
		for _, w := range []Workload{{Name: word}, {Name: word, IsStack: true}} {
			if w.noteName(project) == p.Name {
				return word
			}
		}
	}
	return ""
}

// noun is part of app.Format.
func (w Workload) noun() string {
	if w.IsStack {
		return "stack"
	}
	return "App"
}

// writesOutside reports whether the instances can write to other data than their managed volumes.
func (w Workload) writesOutside(managed []volume.Stored) bool {
	if w.SharesNetwork {
		return true
	}

	return slices.ContainsFunc(w.onData(), func(i *inventory.Instance) bool {
		if !w.IsStack && len(app.Uses(i.Config)) > 0 {
			return true
		}

		others := maps.Clone(i.Devices)
		delete(others, app.LogDevice)
		for device, mounted := range i.Mounts {
			if slices.ContainsFunc(managed, func(v volume.Stored) bool { return v.Name == mounted.Volume }) {
				delete(others, device)
			}
		}
		settings, _ := launcher.Parse(i.Config[launcher.Key])
		return app.HoldsData(others) || len(settings.WrittenShares())+len(settings.Shared) > 0
	})
}

func (e *Engine) noteOutside(ctx context.Context, w Workload, before OutsideHistory, now plan.History) error {
	if e.Leases == nil || now.String() == before.String() {
		return nil
	}

	project := e.reader().Project()
	return e.Leases.WriteNote(ctx, project, before.Project, lease.Note{
		Name: before.Profile, Text: now.String(),
		Description: fmt.Sprintf("homelabops: the builds that have last run on the data of %s %s in project %s", w.noun(), w.Name, project),
	})
}
