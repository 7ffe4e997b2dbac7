package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

const (
	// steadyInterval is how often Preflight polls the cluster.
	steadyInterval = 2 * time.Second
	// steadyMargin is added to timeouts that are derived from Patroni's settings. Patroni takes up to ttl to forget a deleted
	// member, and up to loop_wait to choose another synchronous standby.
	steadyMargin = 5 * time.Second
)

// errManual means that only an operator can remove the obstacle, such as a pause or a scheduled switchover, so retrying is pointless.
var errManual = errors.New("manual action required")

// Preflight implements renderer.Clustered. It waits if the problem may be temporary, such as a failover or a deleted
// member that Patroni still lists.
func (r Renderer) Preflight(ctx context.Context, c renderer.Cluster, step renderer.ClusterStep) error {
	p := c.App.Params
	timeout := p.Duration("ttl") + 2*p.Duration("loop_wait") + steadyMargin
	for spent := time.Duration(0); ; spent += steadyInterval {
		err := r.checkSteady(ctx, c, step)
		if err == nil {
			return nil
		}
		late := errors.Is(err, errManual) || spent >= timeout
		if !late {
			late = r.wait(ctx, steadyInterval) != nil
		}
		if late {
			return fmt.Errorf("%s in the cluster %s is not safe now: %w", stepWords(c, step), scope(c.App), err)
		}
	}
}

func stepWords(c renderer.Cluster, step renderer.ClusterStep) string {
	switch step {
	case renderer.StepAdd:
		return "adding a replica"
	case renderer.StepRemove:
		return "removing " + c.Self.Instance
	case renderer.StepRestart:
		return "restarting " + c.Self.Instance
	case renderer.StepRepair:
		return fmt.Sprintf("repairing replica %q", c.Self.Replica)
	}
	return "replacing " + c.Self.Instance
}

// checkSteady returns an error if the cluster must not be changed now.
func (r Renderer) checkSteady(ctx context.Context, c renderer.Cluster, step renderer.ClusterStep) error {
	v, p, err := askAny(ctx, c.App, c.Prober, targets(c.Peers, ""))
	if err != nil {
		return err
	}
	config, err := p.config(ctx)
	if err != nil {
		return err
	}
	if v.Paused {
		return fmt.Errorf("%w: the cluster is paused, so Patroni would not replace a failed leader. Run patronictl -c %s resume %s in one of the instances",
			errManual, configDir, scope(c.App))
	}
	if s := v.Scheduled; s != nil {
		return fmt.Errorf("%w: a switchover from %s to %s is scheduled for %s. Wait until it is done, or cancel it: run patronictl -c %s flush %s switchover in one of the instances",
			errManual, s.From, cmp.Or(s.To, "any standby"), s.At, configDir, scope(c.App))
	}
	leader, err := v.leader()
	if errors.Is(err, errNoLeader) {
		return fmt.Errorf("%w. %s", err, forceAdvice(c.App))
	}
	if err != nil {
		return err
	}
	if isRebuild := step == renderer.StepRepair && c.Self.Instance != ""; isRebuild { // other standbys may be broken too, and wait for their turn
		_, _, err := r.findPrimary(ctx, c, p)
		return err
	}
	if err := compareMembers(v, c.Peers); err != nil {
		return err
	}
	if err := r.checkOthers(ctx, c, v, p, step); err != nil {
		return err
	}
	if movesLeader := step == renderer.StepReplace || c.Self.Instance == leader.Name; movesLeader {
		if err := checkSlots(ctx, c.App, inside{c.Machine, leader.Name}, targets(c.Peers, leader.Name), config); err != nil {
			return err
		}
	}
	return checkAfterStep(c, step, v, leader, isEnabled(config["synchronous_mode"]))
}

// compareMembers returns an error if Patroni's members and the App's instances differ. It ignores candidates that have not
// joined yet. It also ignores stopped members, because Patroni lists them until ttl is over.
func compareMembers(v view, peers []renderer.Peer) error {
	var missing, strange []string
	for _, p := range peers {
		if _, in := v.member(p.Instance); !in && p.Active && p.Running {
			missing = append(missing, p.Instance)
		}
	}
	for _, m := range v.Members {
		if m.State != "stopped" && !slices.ContainsFunc(peers, func(p renderer.Peer) bool { return p.Instance == m.Name }) {
			strange = append(strange, fmt.Sprintf("%s (%s)", m.Name, m.State))
		}
	}
	var all []error
	if len(missing) > 0 {
		all = append(all, fmt.Errorf("running instances that Patroni does not list: %s; see /var/log/patroni.log in the instance", strings.Join(missing, ", ")))
	}
	if len(strange) > 0 {
		all = append(all, fmt.Errorf("members that are not part of the App: %s; stop them if they still run", strings.Join(strange, ", ")))
	}
	if len(all) == 0 {
		return nil
	}
	return fmt.Errorf("the members in Patroni (%d) don't match the App's instances (%d): %w", len(v.Members), len(peers), errors.Join(all...))
}

// checkOthers returns an error unless all promoted instances are healthy. There are two exceptions: an unhealthy c.Self
// can always be replaced or removed, and StepRepair needs only one healthy instance.
func (r Renderer) checkOthers(ctx context.Context, c renderer.Cluster, v view, p patroni, step renderer.ClusterStep) error {
	sound, active := 0, 0
	var why []error
	for _, peer := range c.Peers {
		if !peer.Active {
			continue
		}
		active++
		err := errors.New(peer.Instance + " is not running")
		if peer.Running {
			err = r.checkMember(ctx, v, p.forTarget(peer.Target), c.App.Params.Int("max_lag"))
		}
		switch {
		case err == nil:
			sound++
		case peer.Instance == c.Self.Instance && step != renderer.StepAdd:
			return nil
		default:
			why = append(why, err)
		}
	}
	if len(why) == 0 || step == renderer.StepRepair && sound > 0 {
		return nil
	}
	return fmt.Errorf("only %d of %d instances are healthy, but all must be: %w", sound, active, errors.Join(why...))
}

// checkAfterStep returns an error if synchronous replication is enabled but no standby is synchronous, or if the step would
// remove the only copy of the data.
func checkAfterStep(c renderer.Cluster, step renderer.ClusterStep, v view, leader member, synchronous bool) error {
	replicas, standbys := 0, 0
	for _, m := range v.Members {
		if m.Name == leader.Name || m.follows(leader) != nil {
			continue
		}
		replicas++
		if m.synchronous() {
			standbys++
		}
	}
	if synchronous && replicas > 0 && standbys == 0 {
		return fmt.Errorf("synchronous = true, but no standby is synchronous: %s", v)
	}
	if step == renderer.StepRemove {
		left := replicas + 1
		if m, in := v.member(c.Self.Instance); in && (m.Name == leader.Name || m.follows(leader) == nil) {
			left--
		}
		if left < 1 {
			return fmt.Errorf("%s has the only copy of the data", c.Self.Instance)
		}
	}
	return nil
}

// Order implements renderer.Clustered. Unhealthy instances come first, then asynchronous standbys, synchronous
// standbys, and the leader last.
func (r Renderer) Order(ctx context.Context, c renderer.Cluster, keys []string) ([]string, error) {
	v, p, err := askAny(ctx, c.App, c.Prober, targets(c.Peers, ""))
	if err != nil {
		return nil, err
	}
	leader, err := v.leader()
	if err != nil {
		return nil, err
	}
	rank := map[string]int{}
	for _, peer := range c.Peers {
		m, in := v.member(peer.Instance)
		switch {
		case !peer.Active || !in || !peer.Running:
			continue
		case m.Name == leader.Name:
			rank[peer.Replica] = 3
		case r.checkMember(ctx, v, p.forTarget(peer.Target), c.App.Params.Int("max_lag")) != nil:
			continue
		case m.synchronous():
			rank[peer.Replica] = 2
		default:
			rank[peer.Replica] = 1
		}
	}
	sorted := slices.Clone(keys)
	slices.SortStableFunc(sorted, func(a, b string) int { return cmp.Compare(rank[a], rank[b]) })
	return sorted, nil
}

// ReplicatedFolders implements renderer.Clustered.
func (Renderer) ReplicatedFolders(a renderer.App) []string { return []string{dataDir(a)} }
