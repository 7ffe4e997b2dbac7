package members

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file gives a leader to a cluster that can't elect one; see renderer.Elector.
//
// The usual cause is that the leader's instance was deleted while only its volume had the latest writes. A new member normally starts empty and copies
// the leader's data. Here the new instances start on the volumes of the deleted ones instead, and the member with the latest data becomes the leader.

// AdoptIfLeaderless decides whether the replicas that have lost their instances resume with their volumes. They do if the cluster lacks a leader, and if
// that brings back all writes: either the data of the last leader is then available, or that of every replica.
func (m *Cluster) AdoptIfLeaderless(ctx context.Context) error {
	elector, isElector := m.Type.(renderer.Elector)
	if !isElector {
		return nil
	}

	left := map[string]map[string]string{} // the volumes of each replica that could resume
	isComplete := !m.Plan.Has(plan.Skip) && len(m.Seen.Hidden) == 0
	for _, t := range m.Plan.Tasks {
		if t.Action != plan.Create || !slices.Contains(m.deployedReplicas(), t.Replica.Key) {
			continue
		}
		volumes, err := m.Volumes.LeftBy(ctx, t.Replica.Key, t.Generation-1)
		if err != nil {
			return err
		}
		if len(volumes) == 0 {
			isComplete = false
			continue
		}
		left[t.Replica.Key] = volumes
	}
	if len(left) == 0 {
		return nil
	}

	c, err := m.Read(ctx, noReplica, noInstance)
	if err != nil {
		return err
	}
	lacksLeader, lastLeader := elector.LacksLeader(ctx, c)
	for _, t := range m.Plan.Tasks {
		const isSingleReplica = false
		deleted := app.InstanceName(m.Want.App.Name, isSingleReplica, t.Replica.Key, t.Generation-1)
		if left[t.Replica.Key] != nil && deleted == lastLeader {
			m.lastLeader = t.Replica.Key
		}
	}
	if !lacksLeader || (!isComplete && m.lastLeader == "") {
		return nil
	}

	for key, volumes := range left {
		m.Volumes.Resume(key, volumes)
		m.resuming = append(m.resuming, key)
	}
	return nil
}

// deployedReplicas returns the replicas that the cluster had before this apply. Terraform's state lacks one whose only instance is the candidate of an
// interrupted apply, but the layout on the other instances has it.
func (m *Cluster) deployedReplicas() []string {
	return slices.AppendSeq(slices.Clone(m.Seen.Layout().Replicas), maps.Keys(m.Want.Prior.Generations))
}

// Resumes reports whether the new instance of a replica starts on the volumes of its deleted predecessor.
func (m *Cluster) Resumes(key string) bool { return m != nil && slices.Contains(m.resuming, key) }

// electOnce makes the member with the latest data the leader. Every resuming instance calls it, but only the first call does the work.
func (m *Cluster) electOnce(ctx context.Context, c renderer.Cluster, deadline time.Time) error {
	m.bootstrapOnce.Do(func() {
		timeoutErr := fmt.Errorf("no leader was elected within %s", retry.Text(m.Want.Rollout.HealthyDeadline))
		ctx, stop := context.WithTimeoutCause(ctx, deadline.Sub(m.Clock.Now()), timeoutErr)
		defer stop()

		c.Self, c.Replicas = renderer.Peer{}, m.deployedReplicas() // an added replica has no data yet
		if m.lastLeader != "" {
			c.Replicas = []string{m.lastLeader}
		}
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
