package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// subject is a stack, or an App with the upstreams that it restores.
type subject struct {
	app.Scope
	owner    string
	apps     []string // see restore.Store.ReadLive
	location string   // the agent there backs it up
	maxPause time.Duration
	services []incus.Instance // of a stack

	// Of a cluster.
	source *app.Source
	last   backup.Status // on any node
}

// owns reports whether a volume is not that of an upstream, to which Scope doesn't apply.
func (s subject) owns(v volume.Identity) bool { return len(s.apps) == 0 || v.Holder() == s.owner }

// subjectsOf returns what an agent has to back up, by owner.
func (p *Process) subjectsOf(self backup.Agent, project inventory.Project) map[string]subject {
	all := map[string]subject{}
	for _, raw := range project.Instances {
		tag, s := app.BackupOf(raw.Config), subject{owner: app.OwnerOf(raw.Config)}
		if !slices.Contains(tag.Destinations(), self.Settings.Name) {
			continue
		}
		if all[raw.Config[app.KeyApp]].source != nil && s.owner == "" { // the members may have different tags during an update
			continue
		}
		if tag.Source != nil {
			all[raw.Config[app.KeyApp]] = clusterOf(self, project, raw)
			continue
		}

		s.Scope = tag.Scope
		s.maxPause = tag.MaxPause
		if s.owner == "" {
			s.owner = raw.Config[app.KeyApp]
			s.apps = append([]string{s.owner}, app.Restores(raw.Config)...)
		}
		for _, name := range s.apps {
			s.location = cmp.Or(s.location, p.dataNode(project.OfApp(name), s.Scope))
		}
		s.location = cmp.Or(s.location, p.dataNode(project.OfOwner(app.OwnerOf(raw.Config)), s.Scope), max(all[s.owner].location, raw.Location))
		all[s.owner] = s
	}
	maps.DeleteFunc(all, func(_ string, s subject) bool { return s.location != self.Location })
	return all
}

// dataNode returns the node on which instances have local volumes, or else folders of a backup, or else any volumes; empty for none.
func (p *Process) dataNode(instances []incus.Instance, scope app.Scope) string {
	var withLocal, withFolders, withShared string
	for _, raw := range instances {
		for _, m := range inventory.MountsOf(raw.Devices) {
			if p.sharedPools[m.Pool] {
				withShared = max(withShared, raw.Location)
			} else {
				withLocal = max(withLocal, raw.Location)
			}
		}
		for _, device := range raw.Devices {
			if app.IsHostPath(device) && device[app.KeyShared] == "" && scope.FolderOf(device["source"]) != "" {
				withFolders = max(withFolders, raw.Location)
			}
		}
	}
	return cmp.Or(withLocal, withFolders, withShared)
}

// run backs up some owners, or all, and reports the outcome. next is the time of the run after it; zero for none.
func (p *Process) run(ctx context.Context, only []string, next time.Time) error {
	p.left = map[string]backup.Agent{}
	self, project, err := p.self(ctx)
	if err != nil {
		return errors.Join(err, p.ping(ctx, err))
	}
	subjects := p.subjectsOf(self, project)
	for _, name := range only {
		if subjects[name].owner == "" {
			return fmt.Errorf("%s %q. It has: %s", backup.NotItsOwner, name, cmp.Or(inventory.Joined(slices.Sorted(maps.Keys(subjects))), "nothing"))
		}
	}
	maps.DeleteFunc(subjects, func(name string, _ subject) bool { return len(only) > 0 && !slices.Contains(only, name) })
	if len(subjects) == 0 {
		p.Log.Print("nothing uses this backup")
	}
	p.leaveClusters(ctx, self, project, subjects)
	if len(subjects) == 0 { // without a ping, which would hide the silence of another node
		return self.SetStatus(ctx, backup.WholeRun, backup.Status{Began: p.Clock.Now().UTC()})
	}
	whole, err := p.begin(ctx, self, subject{owner: backup.WholeRun})
	if err != nil {
		return errors.Join(err, p.ping(ctx, err))
	}
	failed, general := p.work(ctx, self, subjects)
	if !next.IsZero() && p.Clock.Now().After(next) {
		general = errors.Join(general, fmt.Errorf("the run took %s, so the one at %s was left out. If that happens again, choose a longer interval",
			retry.Seconds(p.Clock.Now().Sub(whole.Began)), backup.When(next)))
	}
	isWhole := len(only) == 0 || !p.manual // a takeover completes a scheduled run
	hasBackedUp := slices.ContainsFunc(slices.Collect(maps.Keys(subjects)), func(name string) bool { return p.left[name].Name == "" })
	general = errors.Join(general, p.report(ctx, errors.Join(failed, general), isWhole && hasBackedUp))
	if err := errors.Join(failed, general, p.end(ctx, self, backup.WholeRun, whole, general)); err != nil {
		return err
	}
	return p.Machine.Remove(untidyFile)
}

// work returns the failures of the owners, and those of what concerns them all.
func (p *Process) work(ctx context.Context, self backup.Agent, subjects map[string]subject) (failed, general error) {
	release, offline := p.useRepository(ctx)
	defer release()
	if offline == nil {
		offline = p.probe(ctx)
	}
	if offline != nil { // nothing is frozen for a repository that doesn't answer
		_, failed = p.backUpAll(ctx, self, subjects, offlineError{offline})
		return failed, nil
	}
	good, failed := p.backUpAll(ctx, self, subjects, nil)
	if errors.Is(failed, errFull) {
		deleted, err := p.prune(ctx, slices.Collect(maps.Keys(subjects)), "--max-repack-size", "0") // repacking would need space
		if deleted == 0 {
			return failed, err
		}
		self, _, err = p.self(ctx)
		if err != nil {
			return failed, err
		}
		maps.DeleteFunc(subjects, func(name string, _ subject) bool { return slices.Contains(good, name) })
		good, failed = p.backUpAll(ctx, self, subjects, nil)
	}
	if !p.manual && len(good) > 0 {
		general = p.checkIfDue(ctx, self)
	}
	_, err := p.prune(ctx, good)
	return failed, errors.Join(general, err)
}

// report pings. A success counts only for a whole run, and must not hide a failed check or a loss.
func (p *Process) report(ctx context.Context, outcome error, whole bool) error {
	if p.PingURL == "" {
		return nil
	}
	outcome = errors.Join(outcome, p.failedCheck(ctx), p.losses(ctx))
	if outcome == nil && (!whole || !p.othersAreWell(ctx)) {
		return nil
	}
	return p.ping(ctx, outcome)
}

// othersAreWell reports whether a ping of success would hide nothing that is wrong on another node.
func (p *Process) othersAreWell(ctx context.Context) bool {
	self, project, err := p.self(ctx)
	agents, newer := backup.AgentsIn(project, p.points, p.Settings.Name)
	for _, other := range agents {
		if other.FailedCheck() != nil {
			return false
		}
		for owner := range p.subjectsOf(other, project) {
			if agents.Statuses()[owner].Error != "" {
				return false
			}
			if other.Name != self.Name && (len(agents.Warnings(owner, p.Clock.Now())) > 0 || other.Statuses()[backup.WholeRun].Error != "") {
				return false
			}
		}
	}
	return err == nil && newer == nil && len(project.Where(func(raw incus.Instance) bool { return raw.Unreachable() })) == 0
}

// backUpAll returns the owners that have a new backup. With unusable, it only records that failure for each.
func (p *Process) backUpAll(ctx context.Context, self backup.Agent, subjects map[string]subject, unusable error) (good []string, failed error) {
	for _, name := range slices.Sorted(maps.Keys(subjects)) {
		status, err := p.begin(ctx, self, subjects[name])
		if err = cmp.Or(err, unusable); err == nil {
			err = p.backUp(ctx, name, &status)
			if _, unusable = p.tidy(context.WithoutCancel(ctx)); unusable != nil { // something may be frozen, so the run must end and leave that to serve
				good, err = nil, errors.Join(err, unusable)
			}
		}
		if unusable == nil && p.leaves(name, err) {
			failed = errors.Join(failed, self.SetStatus(context.WithoutCancel(ctx), name, self.Statuses()[name])) // as it was before
			continue
		}
		if err = errors.Join(err, p.end(ctx, self, name, status, err)); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", name, err))
			continue
		}
		took := p.Clock.Now().Sub(status.Began)
		p.Log.Printf("%s: backed up in %s, with a pause of %s", name, retry.Seconds(took), status.Pause.Round(time.Millisecond))
		good = append(good, name)
	}
	return good, failed
}

// begin records that a backup is under way. The last error stays until it has ended.
func (p *Process) begin(ctx context.Context, self backup.Agent, of subject) (backup.Status, error) {
	s := self.Statuses()[of.owner]
	if of.source != nil { // another agent may have taken the last one
		s = of.last
	}
	s.Apps = of.apps
	s.Began = p.Clock.Now().UTC()
	s.Running = true
	return s, errors.Join(p.Machine.Write(untidyFile, nil), self.SetStatus(ctx, of.owner, s))
}

func (p *Process) end(ctx context.Context, self backup.Agent, owner string, s backup.Status, outcome error) error {
	s.Running = false
	s.Error = p.Masked(outcome)
	if outcome == nil {
		s.Good = s.Began
	}
	return self.SetStatus(context.WithoutCancel(ctx), owner, s)
}
