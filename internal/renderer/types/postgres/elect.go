package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file gives a primary to a cluster that can't elect one. Patroni promotes only a standby that is known to have all acknowledged writes, so it
// promotes none if the primary was committing alone when it failed.

// forceAdvice returns the way out for a cluster without a primary.
func forceAdvice(a renderer.App) string {
	return fmt.Sprintf("If the last primary's instance or volume still exists, make sure that its node runs, and run `terraform apply`, which loses nothing. "+
		"Otherwise `homelabops switchover %s --force` promotes the standby with the latest data", a.Name)
}

// standby is a running server that is not the primary, and how far its data goes.
type standby struct {
	renderer.Peer
	timeline, position int64
	lag                lag // behind the last position that the primary has recorded in etcd
}

func (s standby) compare(other standby) int {
	return cmp.Or(cmp.Compare(s.timeline, other.timeline), cmp.Compare(s.position, other.position))
}

func (s standby) String() string {
	text := fmt.Sprintf("%s is a standby at %X/%X on timeline %d", s.Instance, s.position>>32, uint32(s.position), s.timeline)
	if s.lag.known && s.lag.bytes > 0 {
		text += fmt.Sprintf(", at least %s behind the last primary", humanize.IBytes(uint64(s.lag.bytes)))
	}
	return text
}

// readStandby returns an error unless the server runs as a standby.
func readStandby(ctx context.Context, p patroni, peer renderer.Peer) (standby, error) {
	own, err := p.forTarget(peer.Target).status(ctx)
	if err != nil {
		return standby{}, err
	}
	if own.State != "running" || own.writer() {
		return standby{}, fmt.Errorf("%s has the role %q and the state %q", peer.Instance, own.Role, own.State)
	}
	v, _ := p.forTarget(peer.Target).cluster(ctx) // without etcd, only the lag is unknown
	listed, _ := v.member(peer.Instance)
	return standby{peer, own.Timeline, max(own.Xlog.Received, own.Xlog.Replayed), listed.Lag}, nil
}

// lastLeaderProgram prints the last primary of a cluster in synchronous mode. Patroni's API doesn't show it once the leader key has expired.
const lastLeaderProgram = `import sys
from patroni.config import Config
from patroni.dcs import get_dcs
print(get_dcs(Config(sys.argv[1])).get_cluster().sync.leader or "")`

// LacksLeader implements renderer.Elector.
func (r Renderer) LacksLeader(ctx context.Context, c renderer.Cluster) (lacks bool, last string) {
	if !r.awaitNoElection(ctx, c) {
		return false, ""
	}
	for _, peer := range c.Running() {
		name, err := inside{c.Machine, peer.Instance}.run(ctx, "read the last primary", []string{"python3", "-c", lastLeaderProgram, configDir}, "")
		if err == nil {
			return true, strings.TrimSpace(name)
		}
	}
	return true, ""
}

// awaitNoElection reports whether the cluster still has no primary after the time that an election takes.
func (r Renderer) awaitNoElection(ctx context.Context, c renderer.Cluster) bool {
	if !managed(c.App) {
		return false
	}
	if len(c.Running()) == 0 {
		return true
	}

	// A failed primary keeps the leader key for up to ttl. After that, an eligible standby takes it within loop_wait.
	ttl, election := c.App.Params.Duration("ttl"), c.App.Params.Duration("loop_wait")+steadyMargin
	for spent, without := time.Duration(0), time.Duration(0); spent < ttl+2*election; spent += steadyInterval {
		v, _, err := askAny(ctx, c.App, c.Prober, targets(c.Peers, ""))
		if err != nil || v.Paused {
			return false
		}
		leader, err := v.leader()
		if err == nil && runs(c.Peers, leader.Name) {
			return false
		}
		if without += steadyInterval; err == nil {
			without = 0
		}
		if without > election || r.wait(ctx, steadyInterval) != nil {
			return without > election
		}
	}
	return false
}

// Elect implements renderer.Elector.
func (r Renderer) Elect(ctx context.Context, c renderer.Cluster, e renderer.Election) (renderer.Elected, error) {
	if !managed(c.App) {
		return renderer.Elected{}, errors.New("it is a single server without Patroni")
	}
	found, err := r.awaitVacancy(ctx, c, e.Force)
	if err != nil {
		return renderer.Elected{}, err
	}
	if found.primary.Instance != "" {
		return renderer.Elected{Leader: found.primary, WasSet: true}, r.resumeRewinds(ctx, c, 0)
	}

	wanted := slices.DeleteFunc(slices.Clone(found.standbys), func(s standby) bool { return e.To != "" && e.To != s.Instance && e.To != s.Node })
	if len(wanted) == 0 {
		return renderer.Elected{}, fmt.Errorf("%q is not the instance or the node of a running standby: %s", e.To, found)
	}
	chosen := slices.MaxFunc(wanted, standby.compare)
	p := patroniOf(c.App, c.Prober, chosen.Target)
	if err := p.change(ctx, rewindPatch(true)); err != nil {
		return renderer.Elected{}, err
	}
	got, err := p.ask(ctx, http.MethodPost, "/failover", object{"candidate": chosen.Instance}, switchoverTimeout)
	if err == nil && got.status != http.StatusOK && got.status != http.StatusServiceUnavailable { // after 503, Patroni may still complete the failover
		err = fmt.Errorf("the promotion of %s was refused by Patroni: %s", chosen.Instance, got.text())
	}
	if err != nil {
		return renderer.Elected{}, err
	}

	promotion, stop := context.WithTimeoutCause(ctx, switchoverTimeout, errors.New("no promotion within "+switchoverTimeout.String()))
	defer stop()
	elected := renderer.Elected{Leader: chosen.Peer, Loss: found.lossOf(chosen)}
	if err := r.awaitPrimary(promotion, c.Machine, p); err != nil || elected.Loss != "" {
		return elected, err
	}
	return elected, r.resumeRewinds(ctx, c, 3*c.App.Params.Duration("loop_wait")+steadyMargin)
}

// vacancy is the state of the servers before an election.
type vacancy struct {
	primary  renderer.Peer // set if there is a primary after all
	standbys []standby
	absent   []string // the replicas that have no running standby
}

func (v vacancy) String() string {
	var all []string
	for _, s := range v.standbys {
		all = append(all, s.String())
	}
	for _, key := range v.absent {
		all = append(all, fmt.Sprintf("replica %q has no running PostgreSQL", key))
	}
	return strings.Join(all, "; ")
}

// lossOf describes the writes that the chosen standby may lack.
func (v vacancy) lossOf(chosen standby) string {
	isAhead := func(s standby) bool { return s.compare(chosen) > 0 }
	if len(v.absent) == 0 && !slices.ContainsFunc(v.standbys, isAhead) {
		return ""
	}
	return fmt.Sprintf("It lacks the writes that only other members had. Before the promotion: %s. "+
		"The other members keep their data, and `terraform apply` keeps the volume of each member that it rebuilds.", v)
}

// awaitVacancy waits until the cluster has a primary, or until the leader key is free and the standbys have replayed their WAL. Without force, that must
// be true of all replicas. With force, it waits only a short time for servers that are still starting.
func (r Renderer) awaitVacancy(ctx context.Context, c renderer.Cluster, force bool) (found vacancy, err error) {
	patience := c.App.Params.Duration("ttl") + c.App.Params.Duration("loop_wait") + steadyMargin
	for spent := time.Duration(0); ; spent += steadyInterval {
		before := found
		found, err = r.readVacancy(ctx, c)
		isSettled := slices.EqualFunc(before.standbys, found.standbys, func(a, b standby) bool { return a.compare(b) == 0 })
		hasWaitedEnough := len(found.standbys) == len(c.Running()) || spent >= patience
		isComplete := len(found.absent) == 0 || (force && hasWaitedEnough)
		switch {
		case err == nil && (found.primary.Instance != "" || (isSettled && isComplete)):
			return found, nil
		case err == nil && !isComplete:
			err = fmt.Errorf("not all replicas take part in the election (%s). %s", found, forceAdvice(c.App))
		}
		if force && err != nil && spent >= patience {
			return found, err
		}
		if late := r.wait(ctx, steadyInterval); late != nil {
			return found, errors.Join(context.Cause(ctx), err)
		}
	}
}

func (r Renderer) readVacancy(ctx context.Context, c renderer.Cluster) (found vacancy, err error) {
	v, p, err := askAny(ctx, c.App, c.Prober, targets(c.Peers, ""))
	if err != nil {
		return found, err
	}
	if leader, err := v.leader(); err == nil {
		at := slices.IndexFunc(c.Peers, func(peer renderer.Peer) bool { return peer.Instance == leader.Name })
		if at < 0 || p.forMember(leader).checkEndpoint(ctx, "/primary") != nil {
			return found, fmt.Errorf("%s doesn't work as the primary, but still holds Patroni's leader key. If that instance runs, stop it", leader.Name)
		}
		return vacancy{primary: c.Peers[at]}, nil
	}

	found.absent = slices.Compact(slices.Sorted(slices.Values(c.Replicas)))
	var causes []error
	for _, peer := range c.Running() {
		s, err := readStandby(ctx, p, peer)
		if causes = append(causes, err); err == nil {
			found.standbys = append(found.standbys, s)
			found.absent = slices.DeleteFunc(found.absent, func(key string) bool { return key == peer.Replica })
		}
	}
	if len(found.standbys) == 0 {
		return found, fmt.Errorf("no standby is running: %w", errors.Join(causes...))
	}
	return found, nil
}
