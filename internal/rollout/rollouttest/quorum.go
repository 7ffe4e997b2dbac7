package rollouttest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Quorum simulates clustered software with voting members, such as etcd. Like etcd, it knows nothing about Incus: an instance
// that is deleted before it leaves the cluster remains as a dead member.
type Quorum struct {
	FakeType
	s *Sim

	Mu         sync.Mutex
	Voters     map[string]bool // by instance name; false for a learner
	Leader     string
	Guard      bool                              // report instances that stop before they have left the cluster
	Promotions []string                          // instances in the order in which they became voters
	Fail       func(verb, instance string) error // returns the error of a "join", "promote" or "leave"
	TypeClass  app.Class                         // defaults to app.QuorumMember
	ClassOfOne app.Class                         // class of an App with one replica; defaults to TypeClass
	Watch      func(verb, instance string)       // is called before each promotion
}

var (
	_ renderer.Clustered = (*Quorum)(nil)
	_ renderer.Classer   = (*Quorum)(nil)
)

// Type implements renderer.Renderer.
func (q *Quorum) Type() renderer.Type {
	return renderer.Type{Name: "quorum", Class: cmp.Or(q.TypeClass, app.QuorumMember)}
}

// Class implements renderer.Classer.
func (q *Quorum) Class(a renderer.App) app.Class {
	if a.Replicas == 1 && q.ClassOfOne != 0 {
		return q.ClassOfOne
	}
	return q.Type().Class
}

func (q *Quorum) runs(name string) bool {
	i, ok := q.s.Server.Instance(name)
	return ok && i.Running()
}

// CountVoters returns the number of voters, and how many of them are running.
func (q *Quorum) CountVoters() (voters, alive int) {
	for name, votes := range q.Voters {
		if votes {
			voters++
			if q.runs(name) {
				alive++
			}
		}
	}
	return voters, alive
}

func (q *Quorum) injectedError(verb, instance string) error {
	if q.Fail == nil {
		return nil
	}
	return q.Fail(verb, instance)
}

// Preflight implements renderer.Clustered.
func (q *Quorum) Preflight(_ context.Context, c renderer.Cluster, step renderer.ClusterStep) error {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	voters, alive := q.CountVoters()
	var gone int
	for name := range q.Voters {
		if !slices.ContainsFunc(c.Peers, func(p renderer.Peer) bool { return p.Instance == name }) {
			gone++
		}
	}
	if step == renderer.StepRepair {
		voters -= gone
	}
	if alive < voters || (alive < (voters+gone)/2+1 && step == renderer.StepRepair) {
		return fmt.Errorf("%d voters, %d of them running: %s is not safe", voters, alive, step)
	}
	return nil
}

// Join implements renderer.Clustered.
func (q *Quorum) Join(_ context.Context, c renderer.Cluster) error {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	if len(c.Self.Addresses) == 0 {
		q.s.Violated("%s joins the cluster without an address", c.Self.Instance)
	}
	if err := q.injectedError("join", c.Self.Instance); err != nil {
		return err
	}
	for name := range q.Voters {
		if !slices.ContainsFunc(c.Peers, func(p renderer.Peer) bool { return p.Instance == name }) {
			delete(q.Voters, name) // remove dead members before adding a member
		}
	}
	if _, known := q.Voters[c.Self.Instance]; !known {
		q.Voters[c.Self.Instance] = c.Forming
		if c.Forming && q.Leader == "" {
			q.Leader = c.Self.Instance
		}
	}
	if _, there := q.Voters[q.Leader]; !there {
		q.elect()
	}
	return nil
}

// elect makes a running voter the leader.
func (q *Quorum) elect() {
	q.Leader = ""
	for name, votes := range q.Voters {
		if votes && q.runs(name) && (q.Leader == "" || name < q.Leader) {
			q.Leader = name
		}
	}
}

// Healthy implements renderer.Renderer.
func (q *Quorum) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	q.Mu.Lock()
	_, joined := q.Voters[t.Instance]
	q.Mu.Unlock()
	if !joined {
		return errors.New("has not joined")
	}
	return q.FakeType.Healthy(ctx, look, a, t)
}

// Promote implements renderer.Renderer.
func (q *Quorum) Promote(_ context.Context, h renderer.Handover) error {
	if q.Watch != nil {
		q.Watch("promote", h.Green.Instance)
	}
	q.Mu.Lock()
	defer q.Mu.Unlock()
	if err := q.injectedError("promote", h.Green.Instance); err != nil {
		return err
	}
	if votes, joined := q.Voters[h.Green.Instance]; !joined {
		return fmt.Errorf("%s is not in the cluster", h.Green.Instance)
	} else if !votes {
		q.Voters[h.Green.Instance] = true
		q.Promotions = append(q.Promotions, h.Green.Instance)
	}
	if q.Leader == h.Blue.Instance || q.Leader == "" {
		q.Leader = h.Green.Instance
	}
	return nil
}

// Leave implements renderer.Clustered.
func (q *Quorum) Leave(_ context.Context, c renderer.Cluster) error {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	if slices.ContainsFunc(q.s.Serving(), func(proxy string) bool { return slices.Contains(q.s.UsedBy(proxy), c.Self.Instance) }) {
		q.s.Violated("%s leaves the cluster while a proxy uses it", c.Self.Instance)
	}
	votes, in := q.Voters[c.Self.Instance]
	if !in || len(q.Voters) == 1 {
		return nil
	}
	if i, _ := q.s.Server.Instance(c.Self.Instance); i.Running() && app.IsTrue(i.ExpandedConfig[renderer.RestartKey]) {
		q.s.Violated("%s leaves the cluster, but Incus would restart it when its software exits", c.Self.Instance)
	}
	if err := q.injectedError("leave", c.Self.Instance); err != nil {
		return err
	}
	voters, alive := q.CountVoters()
	if votes {
		voters--
		if q.runs(c.Self.Instance) {
			alive--
		}
	}
	if alive < voters/2+1 {
		return fmt.Errorf("%d voters would remain, %d of them running", voters, alive)
	}
	if i, _ := q.s.Server.Instance(c.Self.Instance); q.Leader == c.Self.Instance && i.Config[app.KeyPhase] == string(app.Active) {
		q.s.Violated("%s leaves the cluster while it is the leader", c.Self.Instance)
	}
	delete(q.Voters, c.Self.Instance)
	return nil
}

// Order implements renderer.Clustered.
func (q *Quorum) Order(_ context.Context, c renderer.Cluster, keys []string) ([]string, error) {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	leads := ""
	for _, p := range c.Peers {
		if p.Instance == q.Leader {
			leads = p.Replica
		}
	}
	keys = slices.Clone(keys)
	slices.SortStableFunc(keys, func(a, b string) int {
		switch {
		case a == leads && b != leads:
			return 1
		case b == leads && a != leads:
			return -1
		}
		return 0
	})
	return keys, nil
}

// stops reports a violation if an instance stops before it has left the cluster.
func (q *Quorum) stops(i incus.Instance) {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	if _, in := q.Voters[i.Name]; in && q.Guard {
		q.s.Violated("%s was stopped while it was in the cluster", i.Name)
	}
}

// Has returns the members and their roles as one line.
func (q *Quorum) Has() string {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	var names []string
	for name, votes := range q.Voters {
		role := " learns"
		if votes {
			role = " votes"
		}
		names = append(names, name+role)
	}
	slices.Sort(names)
	return fmt.Sprint(names)
}

// Clustered turns the App into a cluster of voting replicas, each with a volume.
func (s *Sim) Clustered(replicas int) {
	s.Quorum.Guard = false
	s.Desired.App.Type, s.Desired.Endpoint = "quorum", nil
	s.Desired.Replicas.Count, s.Desired.App.Replicas = replicas, replicas
	s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
}

// Scaled sets the number of replicas.
func (s *Sim) Scaled(replicas int) {
	s.Desired.Replicas.Count, s.Desired.App.Replicas = replicas, replicas
}

// ReplicatedFolders implements renderer.Clustered.
func (*Quorum) ReplicatedFolders(renderer.App) []string { return []string{"/"} }
