package links

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file sends the runtime configuration (addresses, names and peers) to running links, by executing commands in their containers.

// desiredConfig returns the configuration for one link. Its peers are the links of the same bridge on the other nodes.
func (l *Set) desiredConfig(p *Placement) link.Config {
	c := l.BridgeConfig(p.Bridge)
	for _, other := range slices.Concat(l.Online, l.Offline) {
		// Link.Nodes has an entry for each node that takes part in the bridge's tunnel.
		if end, has := p.Bridge.Link.Nodes[other.Node.Name]; has && other != p && other.Bridge.Name == p.Bridge.Name {
			c.Peers = append(c.Peers, link.Peer{
				Node: other.Node.Name, Endpoint: end.Endpoint, Own: end.LinkAddress, Key: other.publicKey, Away: !other.Node.Online(),
			})
		}
	}
	slices.SortFunc(c.Peers, func(a, b link.Peer) int { return strings.Compare(a.Node, b.Node) })
	return c
}

func configJSON(c link.Config) []byte {
	text, _ := json.Marshal(c) // can't fail for strings and addresses
	return text
}

// configDigest returns a hash of a configuration. It ignores which peers are offline (Peer.Away), so that evacuating a node doesn't show up as drift.
func configDigest(c link.Config) string {
	c.Peers = slices.Clone(c.Peers)
	for n := range c.Peers {
		c.Peers[n].Away = false
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(configJSON(c)))
}

// configure sends a link its configuration, and records the digest and the link's key in tags. The tags are written last, so that if the apply is killed
// in between, the next refresh sees the link as outdated.
func (l *Set) configure(ctx context.Context, p *Placement) error {
	c := l.desiredConfig(p)
	p.sentDigest = "" // the command may take effect even if it returns an error
	if _, err := l.runCommand(ctx, p, link.Configure, configJSON(c)); err != nil {
		return err
	}
	p.sentDigest = configDigest(c)

	tags := map[string]string{app.KeyLinkKey: p.publicKey, app.KeyLinkConfig: p.sentDigest}
	return retry.WhileTemporary(ctx, l.Engine.Clock, func() error {
		return l.Engine.Instances().Tag(ctx, p.Name(), l.Owner.description(), tags)
	})
}

// Await waits until every link receives packets from all its peers. If a link gives up waiting, the error names the nodes that it hears nothing from.
func (l *Set) Await(ctx context.Context) error {
	return l.forEachOnline(ctx, func(ctx context.Context, p *Placement) error {
		if len(l.desiredConfig(p).Peers) == 0 {
			return nil
		}
		status, err := l.runCommand(ctx, p, link.AwaitPeers, nil)
		if err != nil || len(status.Silent) == 0 {
			return err
		}
		return fmt.Errorf("node %s hears nothing from %s at UDP port %d. Check that the nodes are up, and allow the UDP ports %d to %d between them",
			p.Node.Name, inventory.Joined(status.Silent), p.Bridge.Link.Port, network.FirstPort, network.LastPort)
	})
}

// Update reconfigures the links whose configuration has changed since this Set last sent it.
func (l *Set) Update(ctx context.Context) error {
	return l.forEachOnline(ctx, func(ctx context.Context, p *Placement) error {
		if p.sentDigest == configDigest(l.desiredConfig(p)) {
			return nil
		}
		return l.configure(ctx, p)
	})
}

// commandAttempts is how often a command is tried. Incus may be restarting the link, and a busy Incus 7.0.2 may lose the output of a command.
const commandAttempts = 3

// runCommand executes a command of the link program in a link's container, and returns the status that it prints. All commands are idempotent, so they
// can be retried.
func (l *Set) runCommand(ctx context.Context, p *Placement, command string, input []byte) (status link.Status, err error) {
	ctx, stop := context.WithTimeout(ctx, retry.OperationTimeout)
	defer stop()
	for try := 1; ; try++ {
		post := incus.ExecPost{Command: []string{link.Program, command}, Cwd: "/", Stdin: bytes.NewReader(input)}
		result, err := l.Engine.Instances().Exec(ctx, p.Name(), post)
		switch {
		case err != nil:
		case result.ExitCode != 0:
			err = fmt.Errorf("%s has ended with status %d: %s", command, result.ExitCode, bytes.TrimSpace(result.Stderr))
		default:
			err = json.Unmarshal(result.Stdout, &status)
		}
		if err == nil || try == commandAttempts || l.Engine.Clock.Sleep(ctx, retry.RetryDelay) != nil {
			return status, err
		}
	}
}
