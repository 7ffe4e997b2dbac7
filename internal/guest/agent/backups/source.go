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
	"github.com/homelabops/terraform-provider-homelabops/internal/server/pgwal"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file backs up an App whose instances form a database cluster, such as PostgreSQL or etcd. The backup is a snapshot of one member that has all
// acknowledged writes, which is called the source. No instance is frozen, because that would stall commits on all members.
//
// "Cluster" always means the database's cluster here, and a node is an Incus server. Every agent that has a member on its node considers the cluster, but
// only the agent on the source's node takes the backup.
//
// The type app.Source (a workload's sourceSpec) is not that member. It is the App's recipe for finding it: a command that tests a member, and the name of the
// data volume.

const (
	memberCheckTimeout = 10 * time.Second // for running app.Source.Command in one member
	// SourceWait is how long a backup waits for some member to qualify as the source. It is longer than a failover takes.
	SourceWait       = 2 * time.Minute
	sourceRetryDelay = 3 * time.Second
	// flushDelay gives a member time to write to disk the changes that it has only applied in memory. etcd does so ten times a second.
	flushDelay = time.Second
)

var errNoSource = errors.New("no member is known to have all acknowledged writes")

// remoteSourceError means that the source is on another node, so the agent there has to take the backup.
type remoteSourceError struct{ agent backup.Agent }

func (e remoteSourceError) Error() string { return "its source is on the node of " + e.agent.Name }

// clusterOf returns the workload for the cluster that the instance raw is a member of. The workload is assigned to the agent self if any member runs
// on that agent's node.
func clusterOf(self backup.Agent, project inventory.Project, raw incus.Instance) workload {
	tag, name := app.BackupOf(raw.Config), raw.Config[app.KeyApp]
	w := workload{Scope: tag.Scope, owner: name, apps: []string{name}, sourceSpec: tag.Source, agentNode: raw.Location, hasLog: pgwal.IsArchived(raw)}
	agents, _ := backup.AgentsIn(project, nil, self.Settings.Name) // findSource makes the same call, and reports the error
	w.lastStatus = agents.Statuses()[name]
	if slices.ContainsFunc(project.OfApp(name), func(member incus.Instance) bool { return member.Location == self.Location }) {
		w.agentNode = self.Location
	}
	return w
}

// findSource picks the first member that has all acknowledged writes, and returns it if it is on the agent's own node. It returns a remoteSourceError
// if the member is on the node of another agent, and errNoSource if no member qualifies.
func (p *Process) findSource(ctx context.Context, self backup.Agent, project inventory.Project, cluster workload) (incus.Instance, error) {
	agents, err := backup.AgentsIn(project, p.restoreStore, p.Settings.Name)
	if err != nil {
		return incus.Instance{}, err
	}
	members, err := membersOf(project, cluster.owner)
	if err != nil {
		return incus.Instance{}, err
	}

	// In a scheduled run, all agents must pick the same member, so they use the same order. `backup now` runs in only one agent, which can prefer its
	// own node.
	if p.isManual {
		slices.SortStableFunc(members, func(a, b incus.Instance) int { return distance(a, self) - distance(b, self) })
	}

	results := make([]error, len(members))
	var checks sync.WaitGroup
	for n, member := range members {
		checks.Go(func() { results[n] = p.checkMember(ctx, member, cluster.sourceSpec) })
	}
	checks.Wait()

	for n, member := range members {
		if results[n] != nil {
			continue
		}
		if member.Location == self.Location {
			return member, nil
		}
		if other, err := agents.On(member.Location); err == nil {
			return incus.Instance{}, remoteSourceError{other}
		}
		results[n] = fmt.Errorf("%s: it has them, but no agent runs on its node", member.Name)
	}
	return incus.Instance{}, errors.Join(append([]error{errNoSource}, results...)...)
}

// distance is a sort key: 0 for a member on the agent's node, and 1 for any other member.
func distance(member incus.Instance, from backup.Agent) int {
	if member.Location == from.Location {
		return 0
	}
	return 1
}

// membersOf returns the instances of a cluster, sorted by name. They include a new instance that an interrupted update has not promoted yet, because
// it may be the leader. It returns errUnfinishedApply while the cluster is being rolled back to a restore point or is in a major upgrade.
func membersOf(project inventory.Project, name string) ([]incus.Instance, error) {
	members := slices.Clone(project.OfApp(name))
	for _, raw := range members {
		if isRestoringOrUpgrading := raw.Config[app.KeyPendingReturn]+raw.Config[app.KeyUpgrade] != ""; isRestoringOrUpgrading {
			return nil, errUnfinishedApply
		}
	}
	slices.SortFunc(members, func(a, b incus.Instance) int { return strings.Compare(a.Name, b.Name) })
	return members, nil
}

// checkMember returns an error unless a member has all acknowledged writes. It runs spec.Command in the member, which tests exactly that.
func (p *Process) checkMember(ctx context.Context, member incus.Instance, spec *app.Source) error {
	if !member.Running() {
		return fmt.Errorf("%s: it is not running", member.Name)
	}
	ctx, stop := context.WithTimeout(ctx, memberCheckTimeout)
	defer stop()

	result, err := p.restoreStore.Instances.Exec(ctx, member.Name, incus.ExecPost{Command: spec.Command, Environment: spec.Environment, Cwd: "/"})
	if slices.ContainsFunc(spec.Passes, func(text string) bool { return strings.Contains(string(result.Stdout)+string(result.Stderr), text) }) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", member.Name, err)
	}
	if result.ExitCode != 0 {
		reason, _, _ := strings.Cut(strings.TrimSpace(string(result.Stderr)+string(result.Stdout)), "\n")
		return fmt.Errorf("%s: %s", member.Name, cmp.Or(reason, fmt.Sprint("its check has ended with status ", result.ExitCode)))
	}
	return nil
}

// cloneSource clones the data volume of the cluster's source. It is the counterpart of freezeAndClone for a cluster.
func (j *backupJob) cloneSource(ctx context.Context) error {
	cluster := j.workload
	self, project, err := j.readSelf(ctx) // read again, because an apply may have ended just before the locks were taken
	if err != nil {
		return err
	}
	source, err := j.findSource(ctx, self, project, cluster)
	if err != nil {
		return err
	}

	live, err := j.readSource(ctx, source)
	if err != nil {
		return err
	}
	if err := j.Clock.Sleep(ctx, flushDelay); err != nil {
		return err
	}

	j.recordMounts(live)

	// Record the volume as a seed: data that is not tied to a particular replica, so that it doesn't matter which member it came from.
	j.manifest = backup.Describe(cluster.owner, live, j.Clock.Now())
	seed := &j.manifest.Volumes[0]
	seed.Identity = backup.AsSeed(seed.Identity)
	seed.Config[app.KeyPhase] = string(app.Active)
	seed.Folder, seed.Seed = seed.Name, true

	// After the snapshot is taken, check that the member still has all acknowledged writes.
	confirm := func(ctx context.Context) error {
		if err := j.checkMember(ctx, source, cluster.sourceSpec); err != nil {
			return errors.Join(errNoSource, err)
		}
		return nil
	}
	// Nothing is frozen, because Moment.Freeze is empty. FreezeTimeout is needed anyway, because it also limits the time for the snapshot and for confirm.
	_, err = j.cloneMoment(ctx, restore.Moment{Live: live, Purpose: self.Purpose(), FreezeTimeout: retry.CleanupTimeout, Confirm: confirm})
	return err
}

// readSource returns the source instance together with the volume that holds its data.
func (j *backupJob) readSource(ctx context.Context, source incus.Instance) (restore.Live, error) {
	mounted, isMounted := inventory.MountsOf(source.Devices)[j.workload.sourceSpec.Volume]
	if !isMounted {
		return restore.Live{}, fmt.Errorf("%s lacks the volume %q, because an update is unfinished. Run `terraform apply`",
			source.Name, j.workload.sourceSpec.Volume)
	}

	volumes, err := j.restoreStore.Volumes.InPool(ctx, mounted.Pool, incus.Named(mounted.Volume))
	if err != nil {
		return restore.Live{}, err
	}
	isOnOtherNode := func(v volume.Stored) bool { return v.Node != "" && v.Node != j.self.Node() }
	volumes = slices.DeleteFunc(volumes, isOnOtherNode)
	if len(volumes) != 1 {
		return restore.Live{}, fmt.Errorf("could not find volume %s of %s", mounted.Volume, source.Name)
	}

	// The source may not be promoted yet. Present it as active, because the manifest describes only active instances.
	source.Config = inventory.Patched(source.Config, map[string]string{app.KeyPhase: string(app.Active)})
	return restore.Live{Instances: []incus.Instance{source}, Volumes: volumes}, nil
}

// sizeOfLogs returns the total size of the files in the source's folder of write-ahead logs, which the backup records in logsTag. One element of the path
// may be the wildcard "*".
func (p *Process) sizeOfLogs(folder string) (size int64) {
	if parent, rest, hasWildcard := strings.Cut(folder, "/*/"); hasWildcard {
		for _, name := range p.Machine.List(parent) {
			size += p.sizeOfLogs(path.Join(parent, name, rest))
		}
		return size
	}

	for _, name := range p.Machine.List(folder) {
		file, _ := p.Machine.Lstat(path.Join(folder, name)) // a file that can't be read counts as empty
		size += file.Size
	}
	return size
}
