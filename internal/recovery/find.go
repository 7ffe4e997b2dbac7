package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/version"
)

// found is a backup that can be restored. Its manifest has the names of the group that restores it.
type found struct {
	backup.Manifest
	snapshot backup.Snapshot
	newest   backup.Snapshot // of the same owner
}

func (f *found) String() string {
	return fmt.Sprintf("backup %s of %s (%s, %s)", f.snapshot.ID, f.snapshot.Owner, backup.When(f.Time), content(f.snapshot))
}

func (f *found) pin(want *plan.Request) {
	then, _ := f.App(want.App.Name)
	want.Start.Tries = plan.TriesAfter(then.Retried)
	if then.Digest != "" && want.HasImage(then.Image) {
		want.Expected.Fingerprint, want.Expected.Digest = "", then.Digest
	}
}

// catalog lists the backups. If one is damaged, it can't tell the latest, but still finds one by its ID.
func (j *Job) catalog(ctx context.Context, id string) (catalog, error) {
	all, err := j.agents.List(ctx)
	if err != nil && id != Latest {
		all, err = j.agents.List(ctx, id)
	}
	return slices.DeleteFunc(all, func(s backup.Snapshot) bool { return !s.Complete && !s.Unverified }), err
}

// origin returns that of the backups which this server makes; empty without an agent.
func (j *Job) origin() string {
	agent, err := j.agents.On("")
	if err != nil {
		return ""
	}
	return agent.Settings.Origin()
}

func refuse(format string, args ...any) error { return inventory.Refusal(format, args...).Err }

// open reads the manifest of a backup.
func (j *Job) open(ctx context.Context, c catalog, s backup.Snapshot) (*found, error) {
	m, err := j.agents.Manifest(ctx, s)
	if err != nil {
		return nil, err
	}
	a := j.Wants[0].App
	owned := maps.Clone(a.Uses())
	maps.DeleteFunc(owned, func(_, name string) bool { return !a.Restore[name] })
	return &found{Manifest: m.For(j.owner(), owned), snapshot: s, newest: c.of(s.Owner)[0]}, nil
}

// checkVersions returns an error if the type of an App knows that it can't open the data. A stack checks the tags of its volumes.
func (j *Job) checkVersions(f *found) error {
	for _, then := range f.Apps {
		now := j.Wants[0].App
		for _, raw := range (inventory.Project{Instances: j.live.Instances}).OfApp(then.Name) {
			if then.Upstream != "" {
				now.Type, now.Version = raw.Config[app.KeyType], raw.Config[app.KeyVersion]
			}
		}
		kind, err := j.Engine.Types.Get(now.Type)
		if err != nil || now.Owner != "" || now.Type != then.Type {
			continue
		}
		if step := version.CheckStep(kind.Type().Versions, then.Version, now.Version); !step.Allowed || step.Upgrade {
			return refuse("%s has the data of version %s of App %q, which version %s can't open. Restore it with that version, and then update",
				f, then.Version, then.Name, now.Version)
		}
	}
	return nil
}
