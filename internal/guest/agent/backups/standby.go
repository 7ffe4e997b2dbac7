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

// An agent that has left the backup of a cluster to another one stands by until that backup exists. If the source moves to its own node before, as
// after the loss of the other node, it takes over.

const (
	standbyPause = 10 * time.Second
	// standbyLimit ends the wait for an agent that does nothing, such as one with other times.
	standbyLimit = 5 * time.Minute
)

// leaveClusters removes the clusters from subjects whose source is on another node, and notes them in p.left.
func (p *Process) leaveClusters(ctx context.Context, self backup.Agent, project inventory.Project, subjects map[string]subject) {
	for name, s := range subjects {
		if s.source == nil {
			continue
		}
		_, err := p.findSource(ctx, self, project, s)
		if p.leaves(name, err) {
			delete(subjects, name)
		}
	}
}

// leaves reports whether an error means that another agent has to back up an owner, and notes that.
func (p *Process) leaves(owner string, err error) bool {
	elsewhere, is := errors.AsType[elsewhereError](err)
	if is {
		p.Log.Printf("%s: %s", owner, elsewhere)
		p.left[owner] = elsewhere.agent
	}
	return is
}

// forward passes `backup now` on to the agents in p.left. The caller must not have the turn, because they may pass it back.
func (p *Process) forward(ctx context.Context, options []string) (failed error) {
	for _, owner := range slices.Sorted(maps.Keys(p.left)) {
		other := p.left[owner]
		if _, err := other.Run(ctx, slices.Concat([]string{"now"}, options, []string{owner})...); err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		p.Log.Printf("%s: backed up by %s", owner, other.Name)
	}
	return failed
}

// standby has the clusters whose scheduled backup is missing.
type standby struct {
	*Process
	owners []string
	since  time.Time // the time of the schedule
	look   time.Time // of the next look
	end    time.Time
}

func (p *Process) standBy(since time.Time) standby {
	now := p.Clock.Now()
	return standby{Process: p, owners: slices.Sorted(maps.Keys(p.left)), since: since, look: now.Add(standbyPause), end: now.Add(standbyLimit)}
}

func (s *standby) due() bool { return len(s.owners) > 0 && !s.Clock.Now().Before(s.look) }

// act looks at each cluster once.
func (s *standby) act(ctx context.Context) (failed error) {
	s.look = s.Clock.Now().Add(standbyPause)
	s.owners = slices.DeleteFunc(s.owners, func(owner string) bool {
		done, err := s.follow(ctx, owner)
		failed = errors.Join(failed, err)
		return done
	})

	if s.Clock.Now().After(s.end) {
		s.owners = nil
	}
	return failed
}

// follow reports whether the agent has nothing more to do for an owner.
func (s *standby) follow(ctx context.Context, owner string) (done bool, err error) {
	self, project, err := s.self(ctx)
	if err != nil {
		return false, err
	}
	agents, err := backup.AgentsIn(project, s.points, s.Settings.Name)
	if err != nil {
		return false, err
	}
	cluster := s.subjectsOf(self, project)[owner]
	if cluster.source == nil {
		return true, nil
	}

	if latest := agents.Statuses()[owner]; !latest.Good.Before(s.since) && !latest.Running {
		return true, self.SetStatus(ctx, owner, latest) // the notes of the other agent are lost with its node
	}
	works := func(subject string) bool {
		return slices.ContainsFunc(agents, func(a backup.Agent) bool { return a.Running() && a.Statuses()[subject].Running })
	}
	if works(backup.WholeRun) {
		s.end = s.Clock.Now().Add(standbyLimit)
	}
	if works(owner) {
		return false, nil
	}

	if _, err := s.findSource(ctx, self, project, cluster); errors.As(err, new(elsewhereError)) {
		return false, nil
	}
	s.wait = nightlyWait
	err = s.afterTidying(ctx, func() error { return s.run(ctx, []string{owner}, time.Time{}) })
	if _, leftAgain := s.left[owner]; leftAgain {
		s.end = s.Clock.Now().Add(standbyLimit)
		return false, err
	}
	return true, err
}
