package galera

import (
	"context"
	"crypto/sha1"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// timeout limits how long a command may run, and how long a check is retried.
const timeout = time.Minute

// evictionTime is how long a check is retried if an instance is not running. Galera 4 takes up to this long to evict a
// dead member (evs.inactive_timeout), and a rollback must not remove a second member in the meantime.
const evictionTime = 15 * time.Second

var errNotRunning = errors.New("is not running")

// Preflight implements renderer.Clustered. All members must be synced, except the member to replace or remove.
func (Renderer) Preflight(ctx context.Context, c renderer.Cluster, _ renderer.ClusterStep) error {
	if c.Forming {
		return nil
	}
	needed := active(others(c))
	if len(needed) == 0 {
		needed = active(c.Peers) // a sole member must be synced too, because the candidate copies the data from it
	}
	if err := until(ctx, func() error { return allSynced(ctx, c, needed) }); err != nil || len(needed) == 0 {
		return err
	}
	config, _, err := c.Machine.ReadFile(ctx, needed[0].Instance, configPath)
	if name := configuredName.FindStringSubmatch(config); name != nil && name[1] != clusterName(c.App) {
		return fmt.Errorf("a running Galera cluster can't be renamed: set params.cluster_name to %q", name[1])
	}
	return err
}

// Promote implements renderer.Renderer. Galera has no leader, so Promote only checks that all members see the candidate, and
// sets the password of root.
func (Renderer) Promote(ctx context.Context, h renderer.Handover) error {
	if slices.ContainsFunc(active(h.Peers), func(p renderer.Peer) bool { return p.Instance == h.Green.Instance }) {
		return nil // already promoted; this happens during a rollback or a removal
	}
	c := renderer.Cluster{Self: renderer.Peer{Target: h.Blue}, Peers: h.Peers, Machine: h.Machine}
	needed := append(active(others(c)), renderer.Peer{Target: h.Green, Running: true})
	if err := until(ctx, func() error { return allSynced(ctx, c, needed) }); err != nil {
		return err
	}
	// Send only the hash of the password, because MariaDB logs failed statements.
	once := sha1.Sum([]byte(h.App.Secrets["root"]))
	grant := fmt.Sprintf("grant all on *.* to root@'%%' identified by password '*%X' with grant option", sha1.Sum(once[:]))
	if _, err := run(ctx, h.Machine, h.Green.Instance, grant, scriptPath, "sql"); err != nil {
		return fmt.Errorf("could not set the password of root: %w", err)
	}
	return nil
}

// Order implements renderer.Clustered. A member that is not synced comes first, because it blocks the update of all others.
func (Renderer) Order(ctx context.Context, c renderer.Cluster, keys []string) ([]string, error) {
	for _, p := range active(c.Peers) {
		if at := slices.Index(keys, p.Replica); at >= 0 {
			if _, err := viewOf(ctx, c.Machine, p); err != nil {
				return slices.Concat(keys[at:], keys[:at]), nil
			}
		}
	}
	return keys, nil
}

// view is the membership that a synced member sees. Its ID changes whenever a member joins or leaves.
type view struct {
	id   string
	size int
}

// viewOf returns the membership as p sees it, or an error if p is not synced.
func viewOf(ctx context.Context, m renderer.Machine, p renderer.Peer) (v view, err error) {
	if !p.Running {
		return v, fmt.Errorf("%s %w", p.Instance, errNotRunning)
	}
	out, err := run(ctx, m, p.Instance, "", scriptPath, "status")
	if err == nil {
		_, err = fmt.Sscan(out, &v.id, &v.size)
	}
	if err != nil {
		return v, fmt.Errorf("%s is not synced: %w", p.Instance, err)
	}
	return v, nil
}

// allSynced returns an error unless the given instances are synced members of the same cluster.
func allSynced(ctx context.Context, c renderer.Cluster, needed []renderer.Peer) error {
	var previous view
	for n, p := range needed {
		v, err := viewOf(ctx, c.Machine, p)
		switch {
		case err != nil:
			return fmt.Errorf("%w. All members must be synced. The next apply starts stopped instances and replaces deleted ones", err)
		case v.size > len(c.Peers):
			return fmt.Errorf("%s sees %d members, but the App has %d instances: find the extra members in the table mysql.wsrep_cluster_members and stop them", p.Instance, v.size, len(c.Peers))
		case v.size < len(needed), n > 0 && v != previous:
			return fmt.Errorf("%s does not see the same members as the other instances: check the network between them", p.Instance)
		}
		previous = v
	}
	return nil
}

// awaitMajority waits until the cluster would keep its quorum without c.Self. If another member is not synced, awaitMajority
// checks again after evictionTime: for that long, Galera still counts a failed member towards the cluster's size.
func awaitMajority(ctx context.Context, c renderer.Cluster) error {
	var all bool
	check := func() (err error) {
		all, err = majoritySynced(ctx, c)
		return err
	}
	if err := until(ctx, check); err != nil || all || !c.Self.Running {
		return err
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(evictionTime):
		return until(ctx, check)
	}
}

// majoritySynced returns an error unless more than half of the members other than c.Self are synced. It returns true if all of
// them are synced.
func majoritySynced(ctx context.Context, c renderer.Cluster) (bool, error) {
	remaining := active(others(c))
	var out []string
	for _, p := range remaining {
		if _, err := viewOf(ctx, c.Machine, p); err != nil {
			out = append(out, err.Error())
		}
	}
	if 2*len(out) >= len(remaining) {
		return false, fmt.Errorf("the cluster may need this member's data or vote, because only %d of %d other members are synced: %s", len(remaining)-len(out), len(remaining), strings.Join(out, "; "))
	}
	return len(out) == 0, nil
}

// active returns the promoted instances.
func active(peers []renderer.Peer) []renderer.Peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p renderer.Peer) bool { return !p.Active })
}

// until repeats a check until it passes. After the timeout, it returns the last error.
func until(ctx context.Context, check func() error) error {
	for start := time.Now(); ; {
		err := check()
		if waited := time.Since(start); err == nil || waited > timeout || waited > evictionTime && errors.Is(err, errNotRunning) {
			return err
		}
		select {
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		case <-time.After(time.Second):
		}
	}
}

// run runs a command that is safe to repeat. If the command fails, the error contains its output.
func run(ctx context.Context, m renderer.Machine, instance, input string, command ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	result, err := renderer.ExecRepeatable(ctx, func(ctx context.Context) (incus.ExecResult, error) {
		return m.Exec(ctx, instance, incus.ExecPost{Command: command, Stdin: strings.NewReader(input)})
	})
	if err == nil && result.ExitCode != 0 {
		output := strings.ToValidUTF8(string(result.Stdout)+" "+string(result.Stderr), "�")
		err = exitError{strings.Join(strings.Fields(output), " "), result.ExitCode}
	}
	return string(result.Stdout), err
}

// exitError is the error of a command that has failed.
type exitError struct {
	output string
	code   int
}

func (e exitError) Error() string { return fmt.Sprintf("%s (exit code %d)", e.output, e.code) }

// ReplicatedFolders implements renderer.Clustered.
func (Renderer) ReplicatedFolders(renderer.App) []string { return []string{volumePath} }
