package stack

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// initFork matches the file with which PostgreSQL overwrites an unlogged table, unless it was shut down cleanly.
var initFork = regexp.MustCompile(`/\d+/\d+_init$`)

// withUnloggedStopped marks each PostgreSQL with unlogged tables to be stopped, because a snapshot of a frozen one would lack their rows.
// This changes no value in Terraform's plan.
func (r reader) withUnloggedStopped(ctx context.Context) Change {
	c := r.change
	if c.Strategy.Kind != plan.StackRecreate {
		return c
	}

	c.Services = each(c.Services, func(s ServiceChange) ServiceChange {
		if s.Want.KeepsRunning && r.mayHaveUnloggedTables(ctx, s) {
			s.Want.KeepsRunning = false
			s.Want.StaysOpen = false
		}
		return s
	})
	return c
}

// mayHaveUnloggedTables looks at the files, which needs no login, and finds all databases and tablespaces.
func (r reader) mayHaveUnloggedTables(ctx context.Context, s ServiceChange) bool {
	return slices.ContainsFunc(s.Want.App.Volumes, func(v renderer.Volume) bool {
		found, err := r.files.FindAnyFile(ctx, incus.FileTree{Instance: s.FirstInstance()}, v.Path, initFork.MatchString)
		return found != "" || err != nil
	})
}

// database describes how a change affects the database of a service. It is zero for any other service.
type database struct {
	upgrade  *upgrade // nil for none
	newMajor bool
	volumes  []string // those that it writes to
}

// checkVersion returns an error if a database gets data of another major version. If the service didn't mount a volume before, the tag
// app.KeyData has the version of its data.
func (r reader) checkVersion(ctx context.Context, s ServiceChange, a renderer.App, facts compose.Image) (d database, err error) {
	if r.isProvenClient(ctx, s, facts) {
		return d, nil
	}

	d.upgrade, err = r.planUpgrade(ctx, s, a, facts)
	if err != nil {
		return d, err
	}
	d.newMajor = d.upgrade != nil

	var before []compose.Image
	last := s.before
	if now := r.deployed.now[a.Name]; now != nil && now.record != nil {
		last = now // the state is older if an apply was killed
	}
	if last != nil && d.upgrade == nil {
		before = append(before, last.Facts)
	}

	for _, v := range a.Volumes {
		if v.Common == nil || v.ReadOnly || facts.Software == "" {
			continue
		}
		isNew := s.before == nil || !slices.Contains(s.before.Volumes, v.Common.Name())
		if isNew {
			software, release, _ := strings.Cut(r.deployed.volumes[v.Common.Name()].Config[app.KeyData], " ")
			before = append(before, compose.Image{Database: version.Database{Software: software, Version: release}})
		}
		d.volumes = append(d.volumes, v.Common.Name())
	}

	for _, data := range before {
		d.newMajor = d.newMajor || data.CheckStep(s.Name, facts, "") != nil
		err := data.CheckStep(s.Name, facts, r.change.Overrides[s.Name].Version)
		switch {
		case err == nil:
		case r.change.restores():
			return d, r.checkAdoptedSince(ctx, a, facts)
		case r.change.consents(s.Name, facts.Database) && data.Precedes(facts.Database):
			return d, fmt.Errorf("the data is from PostgreSQL %s, and an upgrade needs its instance. "+
				"First apply with the old image, and then upgrade", data.Version)
		default:
			return d, err
		}
	}
	return d, nil
}

// checkAdoptedSince refuses a restore point from before the data's folder was adopted, if the image would return to another major version.
// The data would not return with it.
func (r reader) checkAdoptedSince(ctx context.Context, a renderer.App, image compose.Image) error {
	at, _ := locationOf(a, dataFolders(a, image)[0])
	if !at.inStack() || at.volume.Common.Folder == "" {
		return nil
	}

	points, err := r.engine.RestorePoints(ctx, r.change.Input.Name, slices.Sorted(maps.Keys(r.deployed.now))...)
	for _, p := range points {
		hasData := slices.ContainsFunc(p.Volumes, func(v restore.Volume) bool { return v.Name == at.holder() })
		if p.Name == r.change.RestorePoint && !hasData {
			return fmt.Errorf("restore point %s is from before the adoption of %s, so %s %s would start on the data of another major version. "+
				"Choose a later restore point", p.Name, at.volume.Common.Folder, image.Software, image.Version)
		}
	}
	return err
}

// leavesMajor reports whether an image has another major version of a database than the volumes of an App.
func (p deployed) leavesMajor(a renderer.App, facts compose.Image) bool {
	return slices.ContainsFunc(a.Volumes, func(v renderer.Volume) bool {
		software, release, _ := strings.Cut(p.volumes[v.Common.Name()].Config[app.KeyData], " ")
		return version.Database{Software: software, Version: release}.Refusal(facts.Database, "", "") != ""
	})
}
