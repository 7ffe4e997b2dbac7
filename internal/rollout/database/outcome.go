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

// ErrInitialized means that a new database has taken the place of one with data.
var ErrInitialized = errors.New("has initialized a new, empty database")

// NewInstance describes an instance that has just passed its health gate.
type NewInstance struct {
	New, Old *inventory.Instance // Old may be nil
	Image    map[string]string   // the variables of the image of New. Since Incus 7.0.2, an instance doesn't show them.
	Within   time.Duration       // the longest time since then
	Empty    []string            // see plan.Startup
	Returns  bool                // to a restore point
}

// Server reads instances and images.
type Server interface {
	GetImageRuntime(ctx context.Context, fingerprint string) (*incus.ImageRuntime, error)
	FileTimes(ctx context.Context, t incus.FileTree, patterns []string) (map[string]time.Time, error)
}

// Check returns ErrInitialized if the new instance has made a database, although it should have found one.
func (s NewInstance) Check(ctx context.Context, server Server) error {
	d := Of(envOf(s.New, s.Image))
	mayBeEmpty := slices.ContainsFunc(s.Empty, func(at string) bool { return app.Overlap(at, d.Folder) })
	if d.Software == "" || mayBeEmpty {
		return nil
	}

	tree := incus.FileTree{Instance: s.New.Name}
	times, err := server.FileTimes(ctx, tree, below(d.Folder, slices.Concat(d.witnesses, d.ofCopy)))
	if err != nil || !s.hasInitialized(d, times) {
		return err
	}

	times, err = server.FileTimes(ctx, tree, s.otherFolders(d))
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(times)) {
		if !s.hasWritten(times[name]) {
			return s.failure(d, "there is an earlier one in "+strings.TrimSuffix(name, "/"+d.witnesses[0]))
		}
	}
	if s.Old == nil {
		return nil
	}

	oldEnv := envOf(s.Old, s.Image) // if the old image is gone
	if image, err := server.GetImageRuntime(ctx, s.Old.Tags.Image); err == nil {
		oldEnv = envOf(s.Old, image.Env)
	}
	if s.hadDatabase(d, oldEnv) {
		return s.failure(d, "the old instance has had one in "+Of(oldEnv).Folder)
	}
	return nil
}

func below(folder string, names []string) (all []string) {
	for _, name := range names {
		all = append(all, path.Join(folder, name))
	}
	return all
}

// hasWritten reports whether a time of a file is from this start. A later one is from before the server's clock was set back.
func (s NewInstance) hasWritten(at time.Time) bool {
	began := s.New.LastStart.Truncate(time.Second)
	return !at.Before(began) && at.Before(began.Add(s.Within))
}

func (s NewInstance) hasInitialized(d Database, times map[string]time.Time) bool {
	for name, at := range times {
		if slices.Contains(d.ofCopy, path.Base(name)) || !s.hasWritten(at) {
			return false
		}
	}
	return len(times) > 0
}

// otherFolders returns the patterns for a database that another version or another mount has left. An App sets data aside at another path,
// and a folder of the server may have anything.
func (s NewInstance) otherFolders(d Database) (patterns []string) {
	for at, source := range mountsOf(s.New) {
		ofStack := s.service() != "" && !path.IsAbs(source)
		if app.Overlap(at, d.Folder) || ofStack {
			patterns = append(patterns, below(at, []string{d.witnesses[0], "*/" + d.witnesses[0], "*/docker/" + d.witnesses[0]})...)
		}
	}
	return patterns
}

func (s NewInstance) service() string { return s.New.Config[app.KeyService] }

// hadDatabase reports whether the old instance has had data that the new one has to open.
func (s NewInstance) hadDatabase(d Database, oldEnv map[string]string) bool {
	before, now := mountsOf(s.Old), mountsOf(s.New)
	old := Of(oldEnv)
	source := before[mountOf(before, old.Folder)]
	if old.Software != d.Software || source == "" {
		return false
	}
	if s.Returns {
		return true
	}

	// The user has accepted another major version, which needs a new database. Some images convert the data into one.
	if version.DatabaseOf(oldEnv).Refusal(version.DatabaseOf(envOf(s.New, s.Image)), "", "") != "" {
		return false
	}
	// An App has no start_empty: it gets another volume.
	next := now[mountOf(now, d.Folder)]
	return s.service() != "" || next == "" || next == source
}

func (s NewInstance) failure(d Database, although string) error {
	otherwise := "give it a new volume"
	if s.service() != "" {
		otherwise = fmt.Sprintf("set overrides = { %q = { start_empty = [%q] } }", s.service(), d.Folder)
	}
	return fmt.Errorf("%s %w in %s, although %s. Mount its data so that it is in %[3]s. To start without the data, %[5]s",
		d.Software, ErrInitialized, d.Folder, although, otherwise)
}
