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
// If the source moves to its own node in the meantime, for example because the other node has failed, it takes the backup itself.

const (
	standbyInterval = 10 * time.Second
	// standbyTimeout is how long to stand by while no agent is running a backup, which happens if the other agent has a different schedule.
	standbyTimeout = 5 * time.Minute
)

// delegateClusters moves the clusters whose source is on another node from workloads to p.delegated.
func (p *Process) delegateClusters(ctx context.Context, self backup.Agent, project inventory.Project, workloads map[string]workload) {
	for name, s := range workloads {
		if s.source == nil {
			continue
		}
		_, err := p.findSource(ctx, self, project, s)
		if p.delegateIfRemote(name, err) {
			delete(workloads, name)
		}
	}
}

// delegateIfRemote reports whether err says that another agent has to back up owner. If so, it records the owner in p.delegated.
func (p *Process) delegateIfRemote(owner string, err error) bool {
	elsewhere, is := errors.AsType[remoteSourceError](err)
	if is {
		p.Log.Printf("%s: %s", owner, elsewhere)
		p.delegated[owner] = elsewhere.agent
	}
	return is
}

// forward runs `backup now` in the responsible agent for each owner in p.delegated. The caller must not hold the run lock, because the other agent
// may forward the command back.
func (p *Process) forward(ctx context.Context, options []string) (failed error) {
	for _, owner := range slices.Sorted(maps.Keys(p.delegated)) {
		other := p.delegated[owner]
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
	owners    []string
	since     time.Time // the scheduled time; only a backup that started at or after it counts
	nextCheck time.Time // when to check the clusters again
	deadline  time.Time // when to give up
}

// newStandby starts to track the clusters that the run for the scheduled time since has delegated.
func (p *Process) newStandby(since time.Time) standby {
	now := p.Clock.Now()
	owners := slices.Sorted(maps.Keys(p.delegated))
	return standby{Process: p, owners: owners, since: since, nextCheck: now.Add(standbyInterval), deadline: now.Add(standbyTimeout)}
}

func (s *standby) due() bool { return len(s.owners) > 0 && !s.Clock.Now().Before(s.nextCheck) }

// act checks each cluster once, and stops tracking those that are done.
func (s *standby) act(ctx context.Context) (failed error) {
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
	if cluster.source == nil {
		return true, nil
	}

	if latest := agents.Statuses()[owner]; !latest.Good.Before(s.since) && !latest.Running {
		// Keep a copy of the status, because the other agent's copy would be lost with its node.
		return true, self.SetStatus(ctx, owner, latest)
	}

	isRunningAnywhere := func(name string) bool {
		return slices.ContainsFunc(agents, func(a backup.Agent) bool { return a.Running() && a.Statuses()[name].Running })
	}
	if isRunningAnywhere(backup.WholeRun) {
		s.deadline = s.Clock.Now().Add(standbyTimeout)
	}
	if isRunningAnywhere(owner) {
		return false, nil
	}

	if _, err := s.findSource(ctx, self, project, cluster); errors.As(err, new(remoteSourceError)) {
		return false, nil
	}
	s.wait = longWait
	err = s.runAfterCleanup(ctx, func() error { return s.run(ctx, []string{owner}, time.Time{}) })
	if _, delegatedAgain := s.delegated[owner]; delegatedAgain {
		s.deadline = s.Clock.Now().Add(standbyTimeout)
		return false, err
	}
	return true, err
}
