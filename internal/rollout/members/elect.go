package members

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file gives a leader to a cluster that can't elect one; see renderer.Elector.
//
// The usual cause is that the leader's instance was deleted while only its volume had the latest writes. A new member normally starts empty and copies
// the leader's data. Here the new instances start on the volumes of the deleted ones instead, and the member with the latest data becomes the leader.

// AdoptIfLeaderless decides whether the replicas that have lost their instances resume with their volumes. They do if the cluster lacks a leader, and
// the data of every replica is available.
func (m *Cluster) AdoptIfLeaderless(ctx context.Context) error {
	elector, isElector := m.Type.(renderer.Elector)
	var lost []string
	for _, t := range m.Plan.Tasks {
		if _, isInState := m.Want.Prior.Generations[t.Replica.Key]; isInState && t.Action == plan.Create {
			lost = append(lost, t.Replica.Key)
		}
	}
	if !isElector || len(lost) == 0 || m.Plan.Has(plan.Skip) || len(m.Seen.Hidden) > 0 {
		return nil
	}

	c, err := m.Read(ctx, noReplica, noInstance)
	if err != nil || !elector.LacksLeader(ctx, c) {
		return err
	}
	hasAll, err := m.Volumes.AdoptAllOf(ctx, lost)
	if hasAll {
		m.resuming = lost
	}
	return err
}

// Resumes reports whether the new instance of a replica starts on the volumes of its deleted predecessor.
func (m *Cluster) Resumes(key string) bool { return m != nil && slices.Contains(m.resuming, key) }

// electOnce makes the member with the latest data the leader. Every resuming instance calls it, but only the first call does the work.
func (m *Cluster) electOnce(ctx context.Context, c renderer.Cluster, deadline time.Time) error {
	m.bootstrapOnce.Do(func() {
		timeoutErr := fmt.Errorf("no leader was elected within %s", retry.Text(m.Want.Rollout.HealthyDeadline))
		ctx, stop := context.WithTimeoutCause(ctx, deadline.Sub(m.Clock.Now()), timeoutErr)
		defer stop()

		c.Self, c.Replicas = renderer.Peer{}, slices.Collect(maps.Keys(m.Want.Prior.Generations)) // an added replica has no data yet
		_, m.bootstrapErr = m.Type.(renderer.Elector).Elect(ctx, c, renderer.Election{})
	})
	return m.bootstrapErr
}

// ForceElection makes a member the leader even if it may lack writes. to is that member's instance or node, or empty for the one with the latest data.
func (m *Cluster) ForceElection(ctx context.Context, to string) (renderer.Elected, error) {
	elector, isElector := m.Type.(renderer.Elector)
	if !isElector {
		return renderer.Elected{}, errors.New("only the primary of a postgres App can be forced")
	}
	c, err := m.Read(ctx, noReplica, noInstance)
	if err != nil {
		return renderer.Elected{}, err
	}
	for _, replica := range m.Want.ReplicaList() { // also those without an instance
		c.Replicas = append(c.Replicas, replica.Key)
	}
	return elector.Elect(ctx, c, renderer.Election{Force: true, To: to})
}

// EndElection calls renderer.Elector.EndElection. A failure is only logged, because the App type reports what remains as a risk.
func (m *Cluster) EndElection(ctx context.Context) {
	elector, isElector := m.Type.(renderer.Elector)
	if !isElector || m.Plan.Forming || m.Plan.Empty() || len(m.Seen.Hidden) > 0 {
		return
	}
	c, err := m.Read(ctx, noReplica, noInstance)
	if err == nil {
		err = elector.EndElection(ctx, c)
	}
	if err != nil {
		m.Log(ctx, "could not end the precautions of a forced promotion", map[string]any{"error": err.Error()})
	}
}
