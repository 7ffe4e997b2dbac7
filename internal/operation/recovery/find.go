package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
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

// without continues a sentence about the backup with what was excluded from it.
func (f *found) without() string {
	if len(f.Excluded()) == 0 {
		return ""
	}
	return ", without what was excluded: " + strings.Join(f.Excluded(), ", ")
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
	if j.Unpinned {
		for n := range m.Apps {
			m.Apps[n].Digest = ""
		}
	}
	for n, folder := range m.Folders {
		if folder.Shared { // the storage or the name of the stack may be another one now
			m.Folders[n].Path = cmp.Or(j.Shared, folder.Path)
		}
	}
	a := j.Wants[0].App
	owned := maps.Clone(a.Uses())
	maps.DeleteFunc(owned, func(_, name string) bool { return !a.Restore[name] })
	f := &found{Manifest: m.For(j.owner(), owned), snapshot: s, newest: c.of(s.Owner)[0]}
	f.Volumes, err = seeded(f.Volumes, j.Wants[0].DesiredState, j.source)
	return f, err
}

// downloadsBuild reports whether a restore needs the build of a backup from its registry.
func (j *Job) downloadsBuild(want plan.Request, then backup.App) bool {
	runs := slices.ContainsFunc(j.live.Instances, func(raw incus.Instance) bool { return raw.Config[app.KeyDigest] == then.Digest })
	return then.Digest != "" && want.HasImage(then.Image) && !runs
}

// checkImages returns an error if the images can't start on the data of a backup.
func (j *Job) checkImages(ctx context.Context, f *found) error {
	if err := cmp.Or(j.checkSeed(f), j.checkVersions(f), j.checkDatabases(ctx, f)); err != nil {
		return err
	}
	for _, want := range j.Wants {
		then, _ := f.App(want.App.Name)
		if j.downloadsBuild(want, then) && j.isDeleted(ctx, want, then.Digest) {
			return refuse("%s has the data of the build %s of %s, which the registry has deleted. To start with the build that the tag has now, "+
				"set backup.pin_images = false. Or set the image to a tag with the version of that time (%s)",
				f, then.Digest, then.Image, cmp.Or(then.Version, "unknown"))
		}
	}
	return nil
}

// errMisfit is an inventory.ErrRefused for a backup whose database a service could not open.
var errMisfit = fmt.Errorf("%w", inventory.ErrRefused)

func (j *Job) checkDatabases(ctx context.Context, f *found) error {
	tags := map[string]map[string]string{}
	for _, v := range f.Volumes {
		tags[v.Name] = v.Config
	}

	for _, want := range j.Wants {
		f.pin(&want)
		if err := j.Engine.CheckEarlierData(ctx, want, want.Expected.Digest, tags); err != nil {
			return fmt.Errorf("%w: %s %w", errMisfit, f, err)
		}
	}
	return nil
}

// isDeleted reports whether a registry has an App's tag, but not a build. The engine explains all other failures.
func (j *Job) isDeleted(ctx context.Context, want plan.Request, digest string) bool {
	tag, inRegistry := image.RegistryName(want.App.Image, j.Engine.Remotes)
	if !inRegistry || j.Engine.Registry == nil {
		return false
	}
	build := tag
	build.Reference = digest
	if _, err := j.Engine.Registry.Digest(ctx, build); !errors.Is(err, registry.ErrNotFound) {
		return false
	}
	_, err := j.Engine.Registry.Digest(ctx, tag)
	return err == nil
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
