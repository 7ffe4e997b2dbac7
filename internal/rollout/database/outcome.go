package database

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file checks, after a new instance has started, whether it created an empty database although it should have found existing data. The evidence is
// the modification time of marker files: the database software writes its initMarkers only when it initializes a database, and its copyMarkers show
// that the data was copied from another server.

// ErrInitialized means that an instance has created an empty database instead of opening the existing one.
var ErrInitialized = errors.New("has initialized a new, empty database")

// NewInstance describes an instance that has just passed its health gate.
type NewInstance struct {
	New, Old     *inventory.Instance // Old is the instance that New replaces, or nil
	ImageEnv     map[string]string   // environment variables of New's image, which Incus has not listed on the instance since 7.0.2
	MaxUptime    time.Duration       // upper bound on the time that has passed since New started
	MayBeEmptyAt []string            // paths at which the user allows a start without data (start_empty)
	IsRestore    bool                // the apply returns to a restore point
}

// Server is the part of Incus's API that Check uses.
type Server interface {
	GetImageRuntime(ctx context.Context, fingerprint string) (*incus.ImageRuntime, error)
	FileTimes(ctx context.Context, t incus.FileTree, patterns []string) (map[string]time.Time, error)
}

// Check returns ErrInitialized if the new instance has initialized a database although there is existing data: either an older database in another
// folder of its mounts, or the database of the old instance.
func (s NewInstance) Check(ctx context.Context, server Server) error {
	d := Of(envOf(s.New, s.ImageEnv)) // the database software and its data folder, as recognized from the environment variables
	mayBeEmpty := slices.ContainsFunc(s.MayBeEmptyAt, func(at string) bool { return app.PathsOverlap(at, d.Folder) })
	if d.Software == "" || mayBeEmpty {
		return nil
	}

	tree := incus.FileTree{Instance: s.New.Name}
	times, err := server.FileTimes(ctx, tree, joinEach(d.Folder, slices.Concat(d.initMarkers, d.copyMarkers)))
	if err != nil || !s.hasInitialized(d, times) {
		return err
	}

	// The database is new. That is an error only if there is evidence of an earlier one.
	times, err = server.FileTimes(ctx, tree, s.earlierDatabasePatterns(d))
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(times)) {
		if !s.writtenSinceStart(times[name]) {
			return s.initializedError(d, "there is an earlier one in "+strings.TrimSuffix(name, "/"+d.initMarkers[0]))
		}
	}
	if s.Old == nil {
		return nil
	}

	oldEnv := envOf(s.Old, s.ImageEnv) // fallback in case the old image has been deleted
	if image, err := server.GetImageRuntime(ctx, s.Old.Tags.Image); err == nil {
		oldEnv = envOf(s.Old, image.Env)
	}
	if s.hadDatabase(d, oldEnv) {
		return s.initializedError(d, "the old instance has had one in "+Of(oldEnv).Folder)
	}
	return nil
}

func joinEach(folder string, names []string) (all []string) {
	for _, name := range names {
		all = append(all, path.Join(folder, name))
	}
	return all
}

// writtenSinceStart reports whether a file's modification time falls into the current run of the new instance. A time after that window means that the
// file was written before the server's clock was set back.
func (s NewInstance) writtenSinceStart(at time.Time) bool {
	began := s.New.LastStart.Truncate(time.Second)
	return !at.Before(began) && at.Before(began.Add(s.MaxUptime))
}

// hasInitialized reports whether the marker files show a freshly initialized database: at least one exists, all were written since the start, and none
// marks a copy from another server. times holds the modification times of the existing marker files, keyed by path.
func (s NewInstance) hasInitialized(d Database, times map[string]time.Time) bool {
	for name, at := range times {
		if slices.Contains(d.copyMarkers, path.Base(name)) || !s.writtenSinceStart(at) {
			return false
		}
	}
	return len(times) > 0
}

// earlierDatabasePatterns returns glob patterns for the marker file of a database that another version or another mount path has left behind. It
// searches the mounts that overlap the data directory, and all volumes of a stack's service. The other mounts are skipped, because an App may
// deliberately keep old data at another path, and a host folder may contain anything.
func (s NewInstance) earlierDatabasePatterns(d Database) (patterns []string) {
	for at, source := range dataMounts(s.New) {
		isServiceVolume := s.service() != "" && !path.IsAbs(source) // an absolute source is a host folder
		if app.PathsOverlap(at, d.Folder) || isServiceVolume {
			// Look in the mount itself, in its subfolders, and in VERSION/docker, which is the layout of the images since PostgreSQL 18.
			patterns = append(patterns, joinEach(at, []string{d.initMarkers[0], "*/" + d.initMarkers[0], "*/docker/" + d.initMarkers[0]})...)
		}
	}
	return patterns
}

// service returns the name of the instance's Compose service, or "" if the instance is not part of a stack.
func (s NewInstance) service() string { return s.New.Config[app.KeyService] }

// hadDatabase reports whether the old instance had a database on a mount, and the new instance was expected to open that database.
func (s NewInstance) hadDatabase(d Database, oldEnv map[string]string) bool {
	oldMounts, newMounts := dataMounts(s.Old), dataMounts(s.New)
	old := Of(oldEnv)
	oldSource := oldMounts[containingMount(oldMounts, old.Folder)] // the volume or host folder with the data; "" if the data is on neither
	if old.Software != d.Software || oldSource == "" {
		return false
	}
	if s.IsRestore { // a restore point must bring its database back
		return true
	}

	// Refusal, called without an accepted version, returns a text if the major version has changed. The apply gets this far only if the user has
	// accepted that change, so a new database is expected. Some images convert the old data into the new database.
	if version.DatabaseOf(oldEnv).Refusal(version.DatabaseOf(envOf(s.New, s.ImageEnv)), "", "") != "" {
		return false
	}

	// The old database is expected, with one exception: a standalone App now mounts a different volume at the data folder. That is how such an App
	// asks for an empty database, because only a service has the start_empty setting.
	newSource := newMounts[containingMount(newMounts, d.Folder)]
	return s.service() != "" || newSource == "" || newSource == oldSource
}

// initializedError wraps ErrInitialized with the evidence of an earlier database, and with advice for the user.
func (s NewInstance) initializedError(d Database, evidence string) error {
	howToStartEmpty := "give it a new volume"
	if s.service() != "" {
		howToStartEmpty = fmt.Sprintf("set overrides = { %q = { start_empty = [%q] } }", s.service(), d.Folder)
	}
	return fmt.Errorf("%s %w in %s, although %s. Mount its data so that it is in %[3]s. To start without the data, %[5]s",
		d.Software, ErrInitialized, d.Folder, evidence, howToStartEmpty)
}
