package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/version"
)

// found is a complete backup. Its manifest has the names of the group that restores it.
type found struct {
	backup.Manifest
	snapshot backup.Snapshot
}

func (f *found) String() string {
	return fmt.Sprintf("backup %s of %s (%s, %s)", f.snapshot.ID, f.snapshot.Owner, backup.When(f.Time), humanize.IBytes(uint64(f.snapshot.Size)))
}

func (f *found) pin(want *plan.Request) {
	then, _ := f.App(want.App.Name)
	if want.Start.Tries = plan.TriesAfter(then.Retried); then.Digest != "" && want.HasImage(then.Image) {
		want.Expected.Fingerprint, want.Expected.Digest = "", then.Digest
	}
}

// catalog is the complete backups of a repository, newest first.
type catalog []backup.Snapshot

// catalog lists the backups. If one is damaged, it can't tell the latest, but still finds one by its ID.
func (j *Job) catalog(ctx context.Context, id string) (catalog, error) {
	all, err := j.agents.List(ctx)
	if err != nil && id != Latest {
		all, err = j.agents.List(ctx, id)
	}
	return slices.DeleteFunc(all, func(s backup.Snapshot) bool { return !s.Complete }), err
}

func (c catalog) of(owners ...string) catalog {
	return slices.DeleteFunc(slices.Clone(c), func(s backup.Snapshot) bool { return !slices.Contains(owners, s.Owner) })
}

// choose returns Latest, or the backup with an ID.
func (c catalog) choose(id string, owners ...string) (backup.Snapshot, error) {
	if last := c.of(owners...); id == Latest && len(last) > 2 && last[0].Origin != last[1].Origin && last[0].Origin == last[2].Origin {
		return backup.Snapshot{}, refuse("two servers or projects take turns to back up %q, last as %s and %s. Choose a backup by its ID, "+
			"and give each its own repository", owners[0], last[0].ID, last[1].ID)
	}
	var choices []string
	for _, s := range c.of(owners...) {
		if id == Latest || strings.HasPrefix(id, s.ID) {
			return s, nil
		}
		choices = append(choices, fmt.Sprintf("%s (%s)", s.ID, backup.When(s.Time)))
	}
	if len(choices) > 0 {
		return backup.Snapshot{}, refuse("the repository has no complete backup %s of %q. Its latest are %s",
			id, owners[0], strings.Join(choices[:min(len(choices), 5)], ", "))
	}
	others := map[string]bool{}
	for _, s := range c {
		others[s.Owner] = true
	}
	return backup.Snapshot{}, refuse("the repository has no complete backup of %q, only of %q. Check repository and the name. "+
		"For a first start without data, remove backup.restore", owners[0], slices.Sorted(maps.Keys(others)))
}

func refuse(format string, args ...any) error { return inventory.Refusal(format, args...).Err }

// open reads the manifest of a backup.
func (j *Job) open(ctx context.Context, c catalog, id string, owners ...string) (*found, error) {
	s, err := c.choose(id, owners...)
	if err != nil {
		return nil, err
	}
	m, err := j.agents.Manifest(ctx, s)
	if err != nil {
		return nil, err
	}
	a := j.Wants[0].App
	owned := maps.Clone(a.Uses())
	maps.DeleteFunc(owned, func(_, name string) bool { return !a.Restore[name] })
	return &found{m.For(j.owner(), owned), s}, nil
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
