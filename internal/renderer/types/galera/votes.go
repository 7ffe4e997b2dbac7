package galera

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file keeps the quorum safe while a member is replaced. A new member usually runs on the same node as the member that it replaces. If both voted,
// that node would have two of four votes, and losing it would stop the cluster. So the new member joins without a vote (pc.weight = 0), and gets its vote
// only when the old member leaves.

// noVotePath is a file that exists in a member that has no vote yet. It contains the wsrep_provider_options with which member.sh starts that member.
const noVotePath = "/etc/homelab-ops/galera/no-vote"

var configuredWeight = regexp.MustCompile(`pc\.weight\s*=\s*(\d+)\s*;?`)

// providerOptions splits the user's wsrep_provider_options into pc.weight, which defaults to "1", and the other options.
func providerOptions(a renderer.App) (options, weight string) {
	options = a.Params.Texts("mariadb")["wsrep_provider_options"]
	if found := configuredWeight.FindStringSubmatch(options); found != nil {
		return configuredWeight.ReplaceAllString(options, ""), found[1]
	}
	return options, "1"
}

// hasCounterpart reports whether peers includes another instance of the same replica as p, that is, its predecessor or its successor.
func hasCounterpart(p renderer.Peer, peers []renderer.Peer) bool {
	return slices.ContainsFunc(peers, func(other renderer.Peer) bool { return other.Replica == p.Replica && other.Instance != p.Instance })
}

// withholdVote makes c.Self start without a vote if it replaces another instance.
func withholdVote(ctx context.Context, c renderer.Cluster) error {
	if c.Forming || !hasCounterpart(c.Self, c.Peers) {
		return nil
	}
	options, _ := providerOptions(c.App)
	return write(ctx, c.Machine, c.Self, noVotePath, "pc.weight=0;"+options)
}

// grantVotes gives a vote to each promoted member that lacks one, unless the member that it replaces is still among peers.
func grantVotes(ctx context.Context, c renderer.Cluster, peers []renderer.Peer) error {
	_, weight := providerOptions(c.App)
	for _, p := range active(peers) {
		if !p.Running || hasCounterpart(p, peers) {
			continue
		}
		if marker, _, err := c.Machine.ReadFile(ctx, p.Instance, noVotePath); err != nil || marker == "" {
			continue // Recover reports an instance that can't be read
		}
		if _, err := run(ctx, c.Machine, p.Instance, "", scriptPath, "vote", weight); err != nil {
			return fmt.Errorf("could not give %s its vote: %w", p.Instance, err)
		}
	}
	return nil
}

// handOverVote moves the vote of c.Self to its successor. Galera can't change two weights atomically, so both members vote for a moment. c.Self gives up
// its vote explicitly instead of by leaving, because its shutdown takes several seconds.
func handOverVote(ctx context.Context, c renderer.Cluster) error {
	if err := grantVotes(ctx, c, others(c)); err != nil {
		return err
	}
	if c.Self.Running && hasCounterpart(c.Self, active(c.Peers)) {
		// Errors are ignored, because a broken member has no vote to give up.
		_, _ = run(ctx, c.Machine, c.Self.Instance, "set global wsrep_provider_options = 'pc.weight=0'", scriptPath, "sql")
	}
	return nil
}
