package galera

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// A new member usually runs on the node of the member that it replaces. If both voted, that node would have two of four votes, and its loss
// would stop the cluster. So the new member joins without a vote (pc.weight = 0), and gets it only when the old member leaves.

// noVotePath has the wsrep_provider_options with which member.sh starts a member that has no vote yet.
const noVotePath = "/etc/homelab-ops/galera/no-vote"

var configuredWeight = regexp.MustCompile(`pc\.weight=(\d+);?`)

// providerOptions returns the user's wsrep_provider_options without the weight, and that weight.
func providerOptions(a renderer.App) (options, weight string) {
	options = a.Params.Texts("mariadb")["wsrep_provider_options"]
	if found := configuredWeight.FindStringSubmatch(options); found != nil {
		return configuredWeight.ReplaceAllString(options, ""), found[1]
	}
	return options, "1"
}

// hasTwin reports whether the replica of an instance has another instance among the peers.
func hasTwin(p renderer.Peer, peers []renderer.Peer) bool {
	return slices.ContainsFunc(peers, func(other renderer.Peer) bool { return other.Replica == p.Replica && other.Instance != p.Instance })
}

// withholdVote makes c.Self start without a vote if it replaces another instance.
func withholdVote(ctx context.Context, c renderer.Cluster) error {
	if c.Forming || !hasTwin(c.Self, c.Peers) {
		return nil
	}
	options, _ := providerOptions(c.App)
	return write(ctx, c.Machine, c.Self, noVotePath, "pc.weight=0;"+options)
}

// grantVotes gives a vote to each promoted member that lacks one, unless the member that it replaces is still among the peers.
func grantVotes(ctx context.Context, c renderer.Cluster, peers []renderer.Peer) error {
	_, weight := providerOptions(c.App)
	for _, p := range active(peers) {
		if !p.Running || hasTwin(p, peers) {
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

// handOverVote moves the vote of c.Self to its successor. Galera can't change two weights at once, so both vote for a moment. c.Self gives up
// its vote before it leaves, because its shutdown takes some seconds.
func handOverVote(ctx context.Context, c renderer.Cluster) error {
	if err := grantVotes(ctx, c, others(c)); err != nil {
		return err
	}
	if c.Self.Running && hasTwin(c.Self, active(c.Peers)) {
		_, _ = run(ctx, c.Machine, c.Self.Instance, "set global wsrep_provider_options = 'pc.weight=0'", scriptPath, "sql") // a broken member has none
	}
	return nil
}
