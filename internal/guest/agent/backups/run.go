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
	"github.com/homelabops/terraform-provider-homelabops/internal/server/pgwal"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file implements a run: it finds the owners (stacks and Apps) that this agent is responsible for, backs up each of them, prunes the
// repository, and reports the outcome to ping_url.
//
// Each Incus node has its own agent. A "cluster" here is always a database cluster. Its backup is taken from a single member, so an agent leaves
// ("delegates") it to the agent on that member's node.

// workload describes what one backup contains: either a stack, or an App together with its upstream Apps, whose data is restored with it,
// such as its database.
type workload struct {
	app.Scope                  // the server folders to include, and the files to exclude
	owner     string           // name of the stack or App
	apps      []string         // the App and its upstream Apps; empty for a stack
	agentNode string           // the node whose agent is responsible for the backup
	maxPause  time.Duration    // how long the instances may be frozen
	services  []incus.Instance // the instances of a stack
	hasLog    bool             // it is a PostgreSQL App, whose write-ahead log is uploaded between backups

	// These fields are set only for a database cluster.
	sourceSpec *app.Source   // how to recognize a member from which the backup can be taken, and which volume has its data
	lastStatus backup.Status // the latest status, from the agent of any node
}

// isCluster reports whether the workload is a database cluster, such as PostgreSQL or etcd.
func (w workload) isCluster() bool { return w.sourceSpec != nil }

// noNextRun tells runBackups that the run doesn't have to end before another one starts.
var noNextRun time.Time

// ownsVolume reports whether a volume belongs to the owner itself, rather than to an upstream App. Scope applies only to the owner's own volumes.
func (w workload) ownsVolume(v volume.Identity) bool {
	return len(w.apps) == 0 || v.Owner() == w.owner
}

// workloadsOf returns the workloads that the agent self has to back up, keyed by owner. It finds them by the backup tag of each instance, a
// configuration key that names the homelabops_backup resources that the instance uses.
func (p *Process) workloadsOf(self backup.Agent, project inventory.Project) map[string]workload {
	all := map[string]workload{}
	for _, raw := range project.Instances {
		tag, w := app.BackupOf(raw.Config), workload{owner: app.StackOf(raw.Config)}
		if !slices.Contains(tag.Destinations(), self.Settings.Name) {
			continue
		}

		// A tag with a Source (see sourceSpec) marks a cluster. During an update, only some members may have one, and the others must not override it.
		if all[raw.Config[app.KeyApp]].isCluster() && w.owner == "" {
			continue
		}
		if tag.Source != nil {
			all[raw.Config[app.KeyApp]] = clusterOf(self, project, raw)
			continue
		}

		w.Scope = tag.Scope
		w.hasLog = pgwal.IsArchived(raw)
		w.maxPause = tag.MaxPause
		if w.owner == "" { // an App, rather than a service of a stack
			w.owner = raw.Config[app.KeyApp]
			w.apps = append([]string{w.owner}, app.RestoreUpstreams(raw.Config)...)
		}

		// The agent on the node with the data is responsible. Without data, the alphabetically last node with an instance is chosen, so all agents agree.
		for _, name := range w.apps {
			w.agentNode = cmp.Or(w.agentNode, p.dataNode(project.OfApp(name), w.Scope))
		}
		w.agentNode = cmp.Or(w.agentNode, p.dataNode(project.OfOwner(app.StackOf(raw.Config)), w.Scope), max(all[w.owner].agentNode, raw.Location))
		all[w.owner] = w
	}

	maps.DeleteFunc(all, func(_ string, w workload) bool { return w.agentNode != self.Location })
	return all
}

// dataNode returns the node that holds the data of the given instances, or "" if they have no data. It prefers a node with local volumes, then a node
// with host folders that are part of the backup, then a node that mounts volumes from a shared pool. Among equal nodes, it takes the
// alphabetically last.
func (p *Process) dataNode(instances []incus.Instance, scope app.Scope) string {
	var withLocal, withFolders, withShared string
	for _, raw := range instances {
		for _, m := range inventory.MountsOf(raw.Devices) {
			if p.isPoolShared[m.Pool] {
				withShared = max(withShared, raw.Location)
			} else {
				withLocal = max(withLocal, raw.Location)
			}
		}
		for _, device := range raw.Devices {
			isNodeLocalFolder := app.IsHostPath(device) && device[app.KeyShared] == "" // KeyShared marks a path that is the same on all nodes
			if isNodeLocalFolder && scope.FolderOf(device["source"]) != "" {
				withFolders = max(withFolders, raw.Location)
			}
		}
	}
	return cmp.Or(withLocal, withFolders, withShared)
}

// runBackups backs up the owners named in only, or all owners if only is empty, and reports the outcome. next is the time of the following scheduled run, or
// zero. It is an error if this run lasts beyond next.
func (p *Process) runBackups(ctx context.Context, only []string, next time.Time) error {
	p.delegatedTo = map[string]backup.Agent{}
	self, project, err := p.readSelf(ctx)
	if err != nil {
		return errors.Join(err, p.ping(ctx, err))
	}

	workloads := p.workloadsOf(self, project)
	for _, name := range only {
		if workloads[name].owner == "" {
			return fmt.Errorf("%s %q. It has: %s", backup.NotItsOwner, name, cmp.Or(inventory.Joined(slices.Sorted(maps.Keys(workloads))), "nothing"))
		}
	}
	maps.DeleteFunc(workloads, func(name string, _ workload) bool { return len(only) > 0 && !slices.Contains(only, name) })
	if len(workloads) == 0 {
		p.Log.Print("nothing uses this backup")
	}

	p.delegateClusters(ctx, self, project, workloads)
	if len(workloads) == 0 { // send no ping: all agents share one ping_url, so a ping from this idle one would hide that a busy one has stopped
		return self.SetStatus(ctx, backup.WholeRun, backup.Status{Began: p.Clock.Now().UTC()})
	}

	// The status of the run as a whole is stored like an owner's, under the name backup.WholeRun.
	runStatus, err := p.recordStart(ctx, self, workload{owner: backup.WholeRun})
	if err != nil {
		return errors.Join(err, p.ping(ctx, err))
	}
	ownerErr, runErr := p.backUpAndPrune(ctx, self, workloads)
	if !next.IsZero() && p.Clock.Now().After(next) {
		runErr = errors.Join(runErr, fmt.Errorf("the run took %s, so the one at %s was left out. If that happens again, choose a longer interval",
			retry.Seconds(p.Clock.Now().Sub(runStatus.Began)), backup.When(next)))
	}

	// A scheduled run names an owner only if this agent takes over a database cluster that it had left to another agent. That finishes the earlier
	// run, so it counts as a full run too.
	isFullRun := len(only) == 0 || !p.isManual
	isNotDelegated := func(name string) bool { return p.delegatedTo[name].Name == "" }
	hasBackedUp := slices.ContainsFunc(slices.Collect(maps.Keys(workloads)), isNotDelegated)
	runErr = errors.Join(runErr, p.reportRun(ctx, errors.Join(ownerErr, runErr), isFullRun && hasBackedUp))
	if err := errors.Join(ownerErr, runErr, p.recordEnd(ctx, self, backup.WholeRun, runStatus, runErr)); err != nil {
		return err
	}
	return p.Machine.Remove(needsCleanupFile) // recordStart has created this marker; after an error it stays, so that a cleanup follows
}

// backUpAndPrune backs up the workloads, and then prunes the repository. ownerErr joins the failures of individual owners, and runErr
// those of the steps that concern all owners.
func (p *Process) backUpAndPrune(ctx context.Context, self backup.Agent, workloads map[string]workload) (ownerErr, runErr error) {
	release, repositoryErr := p.acquireRepository(ctx)
	defer release()
	if repositoryErr == nil {
		repositoryErr = p.probeRepository(ctx)
	}
	if repositoryErr != nil { // don't freeze any instance if the repository is unreachable; only record the failure
		_, ownerErr = p.backUpAll(ctx, self, workloads, offlineError{repositoryErr})
		return ownerErr, nil
	}

	succeeded, ownerErr := p.backUpAll(ctx, self, workloads, nil)
	if errors.Is(ownerErr, errFull) {
		// Free some space, and retry the owners that failed. Repacking is turned off because it would need more space.
		deleted, err := p.prune(ctx, slices.Collect(maps.Keys(workloads)), "--max-repack-size", "0")
		if deleted == 0 {
			return ownerErr, err
		}
		self, _, err = p.readSelf(ctx)
		if err != nil {
			return ownerErr, err
		}
		maps.DeleteFunc(workloads, func(name string, _ workload) bool { return slices.Contains(succeeded, name) })
		succeeded, ownerErr = p.backUpAll(ctx, self, workloads, nil)
	}

	_, runErr = p.prune(ctx, succeeded)
	return ownerErr, runErr
}

// reportRun sends the outcome of a run to ping_url. Failures are always sent, including an earlier failed repository check or unresolved data loss.
// Success is sent only after a full run, and only if the agents on the other nodes have no problem either.
func (p *Process) reportRun(ctx context.Context, outcome error, isFullRun bool) error {
	if p.PingURL == "" {
		return nil
	}
	outcome = errors.Join(outcome, p.lastCheckError(ctx), p.dataLossError(ctx))
	if outcome == nil && (!isFullRun || !p.allAgentsHealthy(ctx)) {
		return nil
	}
	return p.ping(ctx, outcome)
}

// allAgentsHealthy reports whether no agent of this backup has a problem. All agents share one ping_url, so a success ping would hide such a problem.
func (p *Process) allAgentsHealthy(ctx context.Context) bool {
	self, project, err := p.readSelf(ctx)
	agents, formatErr := backup.AgentsIn(project, p.restoreStore, p.Settings.Name)
	for _, other := range agents { // an error above makes the result false at the end
		for owner := range p.workloadsOf(other, project) {
			if agents.Statuses()[owner].Error != "" {
				return false
			}
			if other.Name == self.Name { // the outcome of this agent's own run is already known
				continue
			}
			if len(agents.Warnings(owner, p.Clock.Now())) > 0 || other.Statuses()[backup.WholeRun].Error != "" {
				return false
			}
		}
	}

	isUnreachable := func(raw incus.Instance) bool { return raw.Unreachable() }
	return err == nil && formatErr == nil && len(project.Where(isUnreachable)) == 0
}

// backUpAll backs up each workload in turn, and returns the owners that got a new backup. If abortErr is set, it backs up nothing and records that
// error for each owner.
func (p *Process) backUpAll(ctx context.Context, self backup.Agent, workloads map[string]workload, abortErr error) (succeeded []string, failed error) {
	for _, name := range slices.Sorted(maps.Keys(workloads)) {
		status, err := p.recordStart(ctx, self, workloads[name])
		if err = cmp.Or(err, abortErr); err == nil {
			err = p.backUp(ctx, name, &status)
			// If the cleanup fails, instances may still be frozen. End the run quickly, so that Serve can retry the cleanup: abortErr skips the
			// remaining owners, and an empty succeeded skips the pruning of the repository.
			if _, abortErr = p.cleanUp(context.WithoutCancel(ctx)); abortErr != nil {
				succeeded, err = nil, errors.Join(err, abortErr)
			}
		}

		if abortErr == nil && p.delegateIfRemote(name, err) {
			failed = errors.Join(failed, self.SetStatus(context.WithoutCancel(ctx), name, self.Statuses()[name])) // restore the previous status
			continue
		}
		if err = errors.Join(err, p.recordEnd(ctx, self, name, status, err)); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", name, err))
			continue
		}

		took := p.Clock.Now().Sub(status.Began)
		p.Log.Printf("%s: backed up in %s, with a pause of %s", name, retry.Seconds(took), status.Pause.Round(time.Millisecond))
		succeeded = append(succeeded, name)
	}
	return succeeded, failed
}

// recordStart stores a status that says that the backup of a workload is running. The previous error stays in the status until recordEnd.
func (p *Process) recordStart(ctx context.Context, self backup.Agent, w workload) (backup.Status, error) {
	s := self.Statuses()[w.owner]
	if w.isCluster() { // the agent of another node may have taken the cluster's last backup
		s = w.lastStatus
	}
	s.Apps = w.apps
	s.Began = p.Clock.Now().UTC()
	s.Running = true
	return s, errors.Join(p.Machine.Write(needsCleanupFile, nil), self.SetStatus(ctx, w.owner, s))
}

// recordEnd stores the outcome of an owner's backup, even if ctx is canceled.
func (p *Process) recordEnd(ctx context.Context, self backup.Agent, owner string, s backup.Status, outcome error) error {
	s.Running = false
	s.Error = p.Masked(outcome)
	if outcome == nil && owner == backup.WholeRun { // the upload has set the time of an owner's backup
		s.LastSuccess = s.Began
	}
	return self.SetStatus(context.WithoutCancel(ctx), owner, s)
}
