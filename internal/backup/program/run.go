//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// subject is a stack, or an App with the upstreams that it restores.
type subject struct {
	owner    string
	apps     []string // see restore.Store.ReadLive
	location string   // the agent there backs it up
	maxPause time.Duration
}

// subjectsOf returns what an agent has to back up, by owner.
func subjectsOf(self backup.Agent, project inventory.Project) map[string]subject {
	all, withData := map[string]subject{}, map[string]string{}
	for _, raw := range project.Instances {
		if name := raw.Config[app.KeyApp]; len(inventory.MountsOf(raw.Devices)) > 0 {
			withData[name] = max(withData[name], raw.Location)
		}
	}
	for _, raw := range project.Instances {
		tag, s := app.BackupOf(raw.Config), subject{owner: app.OwnerOf(raw.Config)}
		if tag.To != self.Settings.Name {
			continue
		}
		if s.maxPause = tag.MaxPause; s.owner == "" {
			s.owner = raw.Config[app.KeyApp]
			s.apps = append([]string{s.owner}, app.Restores(raw.Config)...)
		}
		for _, name := range s.apps {
			s.location = cmp.Or(s.location, withData[name])
		}
		s.location = cmp.Or(s.location, max(all[s.owner].location, raw.Location))
		all[s.owner] = s
	}
	maps.DeleteFunc(all, func(_ string, s subject) bool { return s.location != self.Location })
	return all
}

// run backs up some owners, or all, and reports the outcome. next is the time of the run after it; zero for none.
func (a *agent) run(ctx context.Context, only []string, next time.Time) error {
	self, project, err := a.self(ctx)
	if err != nil {
		return errors.Join(err, a.ping(ctx, err))
	}
	subjects := subjectsOf(self, project)
	for _, name := range only {
		if subjects[name].owner == "" {
			return fmt.Errorf("this agent doesn't back up %q. It has: %s", name, cmp.Or(inventory.Joined(slices.Sorted(maps.Keys(subjects))), "nothing"))
		}
	}
	maps.DeleteFunc(subjects, func(name string, _ subject) bool { return len(only) > 0 && !slices.Contains(only, name) })
	if len(subjects) == 0 { // without a ping, which would hide the silence of another node
		log.Print("nothing uses this backup")
		return self.SetStatus(ctx, backup.WholeRun, backup.Status{Began: time.Now().UTC()})
	}
	whole, err := a.begin(ctx, self, subject{owner: backup.WholeRun})
	if err != nil {
		return errors.Join(err, a.ping(ctx, err))
	}
	good, failed := a.backUpAll(ctx, self, subjects)
	general := a.prune(ctx, good)
	if !next.IsZero() && time.Now().After(next) {
		general = errors.Join(general, fmt.Errorf("the run took %s, so the one at %s was left out. If that happens again, choose a longer interval",
			retry.Seconds(time.Since(whole.Began)), backup.When(next)))
	}
	if outcome := errors.Join(failed, general); outcome != nil || len(only) == 0 && a.othersAreWell(ctx) {
		general = errors.Join(general, a.ping(ctx, outcome))
	}
	if err := errors.Join(failed, general, a.end(ctx, self, backup.WholeRun, whole, general)); err != nil {
		return err
	}
	return os.Remove(untidyFile)
}

// othersAreWell reports whether a ping of success would hide nothing that is wrong on another node.
func (a *agent) othersAreWell(ctx context.Context) bool {
	self, project, err := a.self(ctx)
	agents, newer := backup.AgentsIn(project, a.points, a.Settings.Name)
	for _, other := range agents {
		for owner := range subjectsOf(other, project) {
			if other.Name != self.Name && (len(agents.Warnings(owner, time.Now())) > 0 || other.Statuses()[backup.WholeRun].Error != "") {
				return false
			}
		}
	}
	return err == nil && newer == nil && len(project.Where(func(raw incus.Instance) bool { return raw.Unreachable() })) == 0
}

// backUpAll returns the owners that have a new backup.
func (a *agent) backUpAll(ctx context.Context, self backup.Agent, subjects map[string]subject) (good []string, failed error) {
	_, unusable := a.restic(ctx, "unlock") // removes stale locks. Nothing is frozen for a repository that doesn't answer.
	for _, name := range slices.Sorted(maps.Keys(subjects)) {
		status, err := a.begin(ctx, self, subjects[name])
		if err = cmp.Or(err, unusable); err == nil {
			status.Pause, err = a.backUp(ctx, name)
			if _, unusable = a.tidy(context.WithoutCancel(ctx)); unusable != nil { // something may be frozen, so the run must end and leave that to serve
				good, err = nil, errors.Join(err, unusable)
			}
		}
		if err = errors.Join(err, a.end(ctx, self, name, status, err)); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", name, err))
			continue
		}
		log.Printf("%s: backed up in %s, with a pause of %s", name, retry.Seconds(time.Since(status.Began)), status.Pause.Round(time.Millisecond))
		good = append(good, name)
	}
	return good, failed
}

// begin records that a backup is under way. The last error stays until it has ended.
func (a *agent) begin(ctx context.Context, self backup.Agent, of subject) (backup.Status, error) {
	s := self.Statuses()[of.owner]
	s.Apps, s.Began, s.Running = of.apps, time.Now().UTC(), true
	return s, errors.Join(os.WriteFile(untidyFile, nil, 0o600), self.SetStatus(ctx, of.owner, s))
}

func (a *agent) end(ctx context.Context, self backup.Agent, owner string, s backup.Status, outcome error) error {
	if s.Running, s.Error = false, a.masked(outcome); outcome == nil {
		s.Good = s.Began
	}
	return self.SetStatus(context.WithoutCancel(ctx), owner, s)
}
