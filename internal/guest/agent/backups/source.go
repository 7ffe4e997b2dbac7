package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// The backup of a cluster is a snapshot of one member that has all acknowledged writes: its source. Nothing is frozen, because that would stall
// the commits of all members. Each agent with a member on its node has the cluster as a subject, and the one on the node of the source does the work.

const (
	askLimit = 10 * time.Second // for the command of app.Source
	// SourceWait is how long a backup waits for a source. It outlasts a failover.
	SourceWait  = 2 * time.Minute
	sourcePause = 3 * time.Second
	// flushTime lets a member write to its files what it has only applied in memory. etcd does that ten times a second.
	flushTime = time.Second
)

var errNoSource = errors.New("no member is known to have all acknowledged writes")

// elsewhereError means that another agent has to take a backup.
type elsewhereError struct{ agent backup.Agent }

func (e elsewhereError) Error() string { return "its source is on the node of " + e.agent.Name }

// clusterOf returns the subject for the App of a member. Its location is that of self if any member runs there.
func clusterOf(self backup.Agent, project inventory.Project, raw incus.Instance) subject {
	tag, name := app.BackupOf(raw.Config), raw.Config[app.KeyApp]
	s := subject{Scope: tag.Scope, owner: name, apps: []string{name}, source: tag.Source, location: raw.Location}
	agents, _ := backup.AgentsIn(project, nil, self.Settings.Name) // findSource reports the error
	s.last = agents.Statuses()[name]
	if slices.ContainsFunc(project.OfApp(name), func(member incus.Instance) bool { return member.Location == self.Location }) {
		s.location = self.Location
	}
	return s
}

// findSource returns a source on the agent's own node. Otherwise its error is an elsewhereError or an errNoSource.
func (p *Process) findSource(ctx context.Context, self backup.Agent, project inventory.Project, s subject) (incus.Instance, error) {
	agents, err := backup.AgentsIn(project, p.points, p.Settings.Name)
	if err != nil {
		return incus.Instance{}, err
	}
	members, err := membersOf(project, s.owner)
	if err != nil {
		return incus.Instance{}, err
	}
	if p.manual { // a schedule needs the same choice from all agents, but a command has only one
		slices.SortStableFunc(members, func(a, b incus.Instance) int { return distance(a, self) - distance(b, self) })
	}

	answers := make([]error, len(members))
	var asking sync.WaitGroup
	for n, member := range members {
		asking.Go(func() { answers[n] = p.ask(ctx, member, s.source) })
	}
	asking.Wait()

	for n, member := range members {
		if answers[n] != nil {
			continue
		}
		if member.Location == self.Location {
			return member, nil
		}
		if other, err := agents.On(member.Location); err == nil {
			return incus.Instance{}, elsewhereError{other}
		}
		answers[n] = fmt.Errorf("%s: it has them, but no agent runs on its node", member.Name)
	}
	return incus.Instance{}, errors.Join(append([]error{errNoSource}, answers...)...)
}

func distance(member incus.Instance, from backup.Agent) int {
	if member.Location == from.Location {
		return 0
	}
	return 1
}

// membersOf returns the instances that serve a cluster's clients, sorted by name. The candidate of an interrupted update is among them, because it
// may be the leader.
func membersOf(project inventory.Project, name string) ([]incus.Instance, error) {
	members := slices.Clone(project.OfApp(name))
	for _, raw := range members {
		if raw.Config[app.KeyReturn]+raw.Config[app.KeyUpgrade] != "" {
			return nil, errUnsettled
		}
	}
	slices.SortFunc(members, func(a, b incus.Instance) int { return strings.Compare(a.Name, b.Name) })
	return members, nil
}

// ask returns an error unless a member has all acknowledged writes.
func (p *Process) ask(ctx context.Context, member incus.Instance, source *app.Source) error {
	if !member.Running() {
		return fmt.Errorf("%s: it is not running", member.Name)
	}
	ctx, stop := context.WithTimeout(ctx, askLimit)
	defer stop()

	ended, err := p.points.Instances.Exec(ctx, member.Name, incus.ExecPost{Command: source.Command, Cwd: "/"})
	if err != nil {
		return fmt.Errorf("%s: %w", member.Name, err)
	}
	if ended.ExitCode != 0 {
		reason, _, _ := strings.Cut(strings.TrimSpace(string(ended.Stderr)+string(ended.Stdout)), "\n")
		return fmt.Errorf("%s: %s", member.Name, cmp.Or(reason, fmt.Sprint("its check has ended with status ", ended.ExitCode)))
	}
	return nil
}

// cloneSource is clone for a cluster.
func (t *taking) cloneSource(ctx context.Context) error {
	s, began := t.subject, t.Clock.Now()
	self, project, err := t.Process.self(ctx) // an apply may have ended just before the locks were taken
	if err != nil {
		return err
	}
	source, err := t.findSource(ctx, self, project, s)
	if err != nil {
		return err
	}

	l, err := t.liveOf(ctx, source)
	if err != nil {
		return err
	}
	if err := t.Clock.Sleep(ctx, flushTime); err != nil {
		return err
	}

	t.manifest = backup.Describe(s.owner, l, began)
	seed := &t.manifest.Volumes[0]
	seed.Identity = backup.AsSeed(seed.Identity)
	seed.Config[app.KeyPhase] = string(app.Active)
	seed.Folder, seed.Seed = seed.Name, true

	confirm := func(ctx context.Context) error {
		if err := t.ask(ctx, source, s.source); err != nil {
			return errors.Join(errNoSource, err)
		}
		return nil
	}
	_, err = t.cloneMoment(ctx, restore.Moment{Live: l, Purpose: self.Purpose(), Limit: retry.CleanupTimeout, Confirm: confirm})
	return err
}

// liveOf returns a source with the volume that has its data.
func (t *taking) liveOf(ctx context.Context, source incus.Instance) (restore.Live, error) {
	mounted, there := inventory.MountsOf(source.Devices)[t.subject.source.Volume]
	if !there {
		return restore.Live{}, fmt.Errorf("%s lacks the volume %q, because an update is unfinished. Run `terraform apply`",
			source.Name, t.subject.source.Volume)
	}

	volumes, err := t.points.Volumes.InPool(ctx, mounted.Pool, incus.Named(mounted.Volume))
	if err != nil {
		return restore.Live{}, err
	}
	volumes = slices.DeleteFunc(volumes, func(v volume.Stored) bool { return v.Node != "" && v.Node != t.self.Node() })
	if len(volumes) != 1 {
		return restore.Live{}, fmt.Errorf("could not find volume %s of %s", mounted.Volume, source.Name)
	}

	source.Config = inventory.Patched(source.Config, map[string]string{app.KeyPhase: string(app.Active)}) // so that the manifest describes it
	return restore.Live{Instances: []incus.Instance{source}, Volumes: volumes}, nil
}

// sizeOfLogs returns the size of the files in a folder. One element of its path may be "*".
func (p *Process) sizeOfLogs(folder string) (size int64) {
	if parent, rest, several := strings.Cut(folder, "/*/"); several {
		for _, name := range p.Machine.List(parent) {
			size += p.sizeOfLogs(path.Join(parent, name, rest))
		}
		return size
	}

	for _, name := range p.Machine.List(folder) {
		file, _ := p.Machine.Look(path.Join(folder, name))
		size += file.Size
	}
	return size
}
