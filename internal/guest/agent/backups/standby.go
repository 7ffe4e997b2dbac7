package backups

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file coordinates the agents of several nodes for the backup of a database cluster. The backup is taken by the agent on the node of the source,
// the member that is chosen to provide the data (see source.go). Every other agent delegates the cluster, and then stands by until the backup exists.
// If a member on a standby agent's node becomes the source in the meantime, for example because the other node has failed, that agent takes the backup.
//
// An "owner" is the name under which a workload is backed up, so here it is the name of a cluster. p.delegatedTo maps it to the responsible agent.

const (
	standbyInterval = 10 * time.Second
	// standbyTimeout is how long to stand by while no agent is running a backup, which happens if the other agent has a different schedule.
	standbyTimeout = 5 * time.Minute
)

// delegateClusters moves the clusters whose source is on another node from workloads to p.delegatedTo.
func (p *Process) delegateClusters(ctx context.Context, self backup.Agent, project inventory.Project, workloads map[string]workload) {
	for name, w := range workloads {
		if !w.isCluster() {
			continue
		}
		_, err := p.findSource(ctx, self, project, w) // unless err names another agent, the cluster stays this agent's job
		if p.delegateIfRemote(name, err) {
			delete(workloads, name)
		}
	}
}

// delegateIfRemote reports whether err says that another agent has to back up owner. If so, it records the owner in p.delegatedTo.
func (p *Process) delegateIfRemote(owner string, err error) bool {
	elsewhere, isRemote := errors.AsType[remoteSourceError](err)
	if isRemote {
		p.Log.Printf("%s: %s", owner, elsewhere)
		p.delegatedTo[owner] = elsewhere.agent
	}
	return isRemote
}

// forwardDelegated runs `backup now` in the responsible agent for each owner in p.delegatedTo. The caller must not hold the lock that
// serializes this agent's runs, because the other agent may forward the command back.
func (p *Process) forwardDelegated(ctx context.Context, options []string) (failed error) {
	for _, owner := range slices.Sorted(maps.Keys(p.delegatedTo)) {
		other := p.delegatedTo[owner]
		if _, err := other.Run(ctx, slices.Concat([]string{"now"}, options, []string{owner})...); err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		p.Log.Printf("%s: backed up by %s", owner, other.Name)
	}
	return failed
}

// standby tracks the delegated clusters whose scheduled backup doesn't exist yet.
type standby struct {
	*Process
	owners       []string
	scheduledFor time.Time // the scheduled time; only a backup that started at or after it counts
	nextCheck    time.Time // when to check the clusters again
	deadline     time.Time // when to give up
}

// newStandby starts to track the clusters that the last run has delegated. scheduledFor is the scheduled time of that run.
func (p *Process) newStandby(scheduledFor time.Time) standby {
	now := p.Clock.Now()
	owners := slices.Sorted(maps.Keys(p.delegatedTo))
	return standby{Process: p, owners: owners, scheduledFor: scheduledFor, nextCheck: now.Add(standbyInterval), deadline: now.Add(standbyTimeout)}
}

func (s *standby) isDue() bool { return len(s.owners) > 0 && !s.Clock.Now().Before(s.nextCheck) }

// checkClusters checks each cluster once, and stops tracking those that are done.
func (s *standby) checkClusters(ctx context.Context) (failed error) {
	s.nextCheck = s.Clock.Now().Add(standbyInterval)
	s.owners = slices.DeleteFunc(s.owners, func(owner string) bool {
		done, err := s.checkCluster(ctx, owner)
		failed = errors.Join(failed, err)
		return done
	})

	if s.Clock.Now().After(s.deadline) {
		s.owners = nil
	}
	return failed
}

// checkCluster checks whether the backup of the cluster owner exists by now, and takes the backup if that has become this agent's job. It reports
// whether there is nothing more to wait for.
func (s *standby) checkCluster(ctx context.Context, owner string) (done bool, err error) {
	self, project, err := s.readSelf(ctx)
	if err != nil {
		return false, err
	}
	agents, err := backup.AgentsIn(project, s.restoreStore, s.Settings.Name)
	if err != nil {
		return false, err
	}
	cluster := s.workloadsOf(self, project)[owner]
	if !cluster.isCluster() { // it was deleted or changed, or has no member on this node any more
		return true, nil
	}

	latest := agents.Statuses()[owner]
	if isBackedUp := !latest.LastSuccess.Before(s.scheduledFor) && !latest.Running; isBackedUp {
		// Keep a copy of the status, because the other agent's copy would be lost with its node.
		return true, self.SetStatus(ctx, owner, latest)
	}

	isRunningAnywhere := func(name string) bool {
		return slices.ContainsFunc(agents, func(a backup.Agent) bool { return a.Running() && a.Statuses()[name].Running })
	}
	if isRunningAnywhere(backup.WholeRun) { // an agent is in a run, and may still get to this cluster
		s.deadline = s.Clock.Now().Add(standbyTimeout)
	}
	if isRunningAnywhere(owner) {
		return false, nil
	}

	if _, err := s.findSource(ctx, self, project, cluster); errors.As(err, new(remoteSourceError)) {
		return false, nil
	}

	// No other agent has the source, so try to take the backup here.
	s.maxWait = longWait // wait for locks as long as any scheduled run does
	err = s.runAfterCleanup(ctx, func() error { return s.runBackups(ctx, []string{owner}, noNextRun) })
	if _, delegatedAgain := s.delegatedTo[owner]; delegatedAgain {
		s.deadline = s.Clock.Now().Add(standbyTimeout)
		return false, err
	}
	return true, err
}
