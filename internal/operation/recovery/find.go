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

// This file lists and opens backups, and checks that the configured images can start on the data of a backup.
//
// A build is the exact content of an image, identified by its digest. j.Wants holds the request for each App of the group that is restored, and j.live
// the group's existing instances. An upstream is an App that another App depends on, and whose data may be part of that App's backup.

// openedBackup is a backup whose manifest has been read. The Apps and volumes in the manifest are renamed for the group that restores it.
type openedBackup struct {
	backup.Manifest
	stored   backup.Manifest // with the names of that time
	choice   backup.Choice   // says how much of a database's write-ahead log is replayed on the backup
	logBytes uint64          // the estimated size of that log
	snapshot backup.Snapshot
	newest   backup.Snapshot // the newest backup of the same owner
	// beforeRecovery is the newest backup of another origin, if the origin of this backup has been restored since.
	beforeRecovery *backup.Snapshot
}

// String describes the backup for messages, with its ID, owner, time and size.
func (opened *openedBackup) String() string {
	text := fmt.Sprintf("backup %s of %s (%s, %s)", opened.snapshot.ID, opened.snapshot.Owner, backup.When(opened.Time), describeSize(opened.snapshot))
	if opened.replays() {
		text += " with its write-ahead log up to " + app.MomentText(opened.dataTime())
	}
	return text
}

// exclusionsClause returns a clause that lists what was excluded from the backup and what else it lacks, to append to a sentence about it. It returns ""
// if there is nothing.
func (opened *openedBackup) exclusionsClause() (clause string) {
	if len(opened.Excluded()) > 0 {
		clause += ", without what was excluded: " + strings.Join(opened.Excluded(), ", ")
	}
	if len(opened.snapshot.Lacks) > 0 {
		clause += ". That backup lacks " + strings.Join(opened.snapshot.Lacks, ", ")
	}
	return clause
}

// pinBuild makes a request use the image build that wrote the backup's data, if the request has the same image. It also sets the number of start
// attempts: a program that needed more than one when the backup was made gets more than one again.
func (opened *openedBackup) pinBuild(want *plan.Request) {
	saved, _ := opened.App(want.App.Name)
	want.Start.IsRestored = true
	want.Start.Tries = plan.TriesAfter(saved.Retried)
	if saved.Digest != "" && want.HasImage(saved.Image) {
		want.Expected.Fingerprint = "" // forget the Incus image that the plan has chosen
		want.Expected.Digest = saved.Digest
	}
}

// listBackups lists the backups, except those that are known to be incomplete. A damaged backup makes the full listing fail, so that the latest backup
// can't be determined. In that case, listBackups still looks up the backup with the given id, unless id is empty.
func (j *Job) listBackups(ctx context.Context, id string) (catalog, error) {
	all, err := j.agents.List(ctx)
	if err != nil && id != "" {
		all, err = j.agents.List(ctx, id)
	}
	return slices.DeleteFunc(all, func(s backup.Snapshot) bool { return !s.Complete && !s.Unverified }), err
}

// localOrigin returns the value that identifies this server and project in backups, or "" if no agent is running.
func (j *Job) localOrigin() string {
	agent, err := j.agents.On(anyNode)
	if err != nil {
		return ""
	}
	return agent.Settings.Origin()
}

// validationError returns an error that matches inventory.ErrRefused.
func validationError(format string, args ...any) error { return inventory.Refusal(format, args...).Err }

// openBackup reads the manifest of a backup, and adapts it to the group's current names.
func (j *Job) openBackup(ctx context.Context, c catalog, s backup.Snapshot, choice backup.Choice) (*openedBackup, error) {
	m, err := j.agents.Manifest(ctx, s)
	if err != nil {
		return nil, err
	}

	m.Time = s.Time          // the two differ for a backup of release 025ea623 or earlier, and all messages must show the same time
	if j.UsesCurrentBuilds { // backup.pin_images = false: forget the builds that wrote the data
		for n := range m.Apps {
			m.Apps[n].Digest = ""
		}
	}
	for n, folder := range m.Folders {
		if folder.Shared { // the path of the shared storage or the name of the stack may have changed
			m.Folders[n].Path = cmp.Or(j.SharedFolder, folder.Path)
		}
	}

	a := j.Wants[0].App                       // Uses maps the keys of the App's upstreams to the names of those Apps
	restoredUpstreams := maps.Clone(a.Uses()) // keep only those with restore = true
	maps.DeleteFunc(restoredUpstreams, func(_, name string) bool { return !a.Restore[name] })
	opened := &openedBackup{Manifest: m.For(j.owner(), restoredUpstreams), snapshot: s, newest: c.ownedBy(s.Owner)[0]}
	opened.stored, opened.choice = m, choice
	opened.logBytes = choice.BytesToReplay(s, c.ownedBy(s.Owner))
	others := c.ownedBy(s.Owner).where(func(other backup.Snapshot) bool { return other.Origin != s.Origin })
	if len(others) > 0 && s.RecoveredAt.After(others[0].Time) {
		opened.beforeRecovery = &others[0]
	}
	// The backup of a clustered App has the volume of one member, the seed, which goes to the first replica.
	opened.Volumes, err = assignSeedVolume(opened.Volumes, j.Wants[0].DesiredState, j.clusterSource)
	return opened, err
}

// downloadsBuild reports whether a restore would have to download the App's build from its registry: the request is pinned to the build in the backup,
// and no existing instance has that build.
func (j *Job) downloadsBuild(want plan.Request, saved backup.App) bool {
	runs := slices.ContainsFunc(j.live.Instances, func(raw incus.Instance) bool { return raw.Config[app.KeyDigest] == saved.Digest })
	return saved.Digest != "" && want.HasImage(saved.Image) && !runs
}

// checkImages returns an error if the images can't start on the data of a backup.
func (j *Job) checkImages(ctx context.Context, opened *openedBackup) error {
	if err := cmp.Or(j.checkSeed(opened), j.checkVersions(opened), j.checkDatabases(ctx, opened)); err != nil {
		return err
	}
	for _, want := range j.Wants {
		saved, _ := opened.App(want.App.Name)
		if j.downloadsBuild(want, saved) && j.isBuildDeleted(ctx, want, saved.Digest) {
			return validationError("%s has the data of the build %s of %s, which the registry has deleted. To start with the build that the tag has now, "+
				"set backup.pin_images = false. Or set the image to a tag with the version of that time (%s)",
				opened, saved.Digest, saved.Image, cmp.Or(saved.Version, "unknown"))
		}
	}
	return nil
}

// errIncompatibleDatabase means that a service could not open the database in a backup. It matches inventory.ErrRefused.
var errIncompatibleDatabase = fmt.Errorf("%w", inventory.ErrRefused)

// checkDatabases returns errIncompatibleDatabase if the tags of the backup's volumes show that an image can't open their data.
func (j *Job) checkDatabases(ctx context.Context, opened *openedBackup) error {
	tags := map[string]map[string]string{}
	for _, v := range opened.Volumes {
		tags[v.Name] = v.Config
	}

	for _, want := range j.Wants {
		opened.pinBuild(&want)
		if err := j.Engine.CheckEarlierData(ctx, want, want.Expected.Digest, tags); err != nil {
			return fmt.Errorf("%w: %s %w", errIncompatibleDatabase, opened, err)
		}
	}
	return nil
}

// isBuildDeleted reports whether the registry still has the App's image tag, but no longer the build with the given digest. It returns false after any
// other registry error, which the rollout reports later.
func (j *Job) isBuildDeleted(ctx context.Context, want plan.Request, digest string) bool {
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

// checkVersions returns an error if an App's type, such as postgres, can't open the backup's data with the current version. It skips the services of a
// stack, which are checked by the tags of their volumes.
func (j *Job) checkVersions(opened *openedBackup) error {
	for _, saved := range opened.Apps {
		// For an upstream, the current type and version come from its instances instead of the configuration.
		current := j.Wants[0].App
		for _, raw := range (inventory.Project{Instances: j.live.Instances}).OfApp(saved.Name) {
			if saved.Upstream != "" {
				current.Type, current.Version = raw.Config[app.KeyType], raw.Config[app.KeyVersion]
			}
		}

		// Versions can be compared only within one known App type.
		kind, err := j.Engine.Types.Get(current.Type)
		if err != nil || current.Owner != "" || current.Type != saved.Type { // only a stack's service has an Owner
			continue
		}
		if step := version.CheckStep(kind.Type().Versions, saved.Version, current.Version); !step.Allowed || step.Upgrade { // a restore doesn't upgrade data
			return validationError("%s has the data of version %s of App %q, which version %s can't open. Restore it with that version, and then update",
				opened, saved.Version, saved.Name, current.Version)
		}
	}
	return nil
}
