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

// This file has what an apply tells the links.

func (l *Set) configOf(s *Placement) link.Config {
	c := l.Content(s.Bridge)
	for _, other := range slices.Concat(l.Sites, l.Away) {
		if end, has := s.Bridge.Link.Nodes[other.Node.Name]; has && other != s && other.Bridge.Name == s.Bridge.Name {
			c.Peers = append(c.Peers, link.Peer{Node: other.Node.Name, Endpoint: end.Endpoint, Own: end.Own, Key: other.key, Away: !other.Node.Online()})
		}
	}
	slices.SortFunc(c.Peers, func(a, b link.Peer) int { return strings.Compare(a.Node, b.Node) })
	return c
}

func textOf(c link.Config) []byte {
	text, _ := json.Marshal(c) // can't fail for strings and addresses
	return text
}

// digestOf ignores Peer.Away, so that an evacuation is no drift.
func digestOf(c link.Config) string {
	c.Peers = slices.Clone(c.Peers)
	for n := range c.Peers {
		c.Peers[n].Away = false
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(textOf(c)))
}

// configure writes the tags last, so that a refresh after a kill finds them outdated.
func (l *Set) configure(ctx context.Context, s *Placement) error {
	c := l.configOf(s)
	s.told = "" // the command may take effect even if it returns an error
	if _, err := l.run(ctx, s, link.Configure, textOf(c)); err != nil {
		return err
	}
	s.told = digestOf(c)
	tags := map[string]string{app.KeyLinkKey: s.key, app.KeyLinkConfig: s.told}
	return retry.WhileTemporary(ctx, l.Engine.Clock, func() error {
		return l.Engine.Instances().Tag(ctx, s.Name(), l.Owner.description(), tags)
	})
}

// Await returns an error unless each link hears all others.
func (l *Set) Await(ctx context.Context) error {
	return l.each(ctx, func(ctx context.Context, s *Placement) error {
		if len(l.configOf(s).Peers) == 0 {
			return nil
		}
		status, err := l.run(ctx, s, link.AwaitPeers, nil)
		if err != nil || len(status.Silent) == 0 {
			return err
		}
		return fmt.Errorf("node %s hears nothing from %s at UDP port %d. Check that the nodes are up, and allow the UDP ports %d to %d between them",
			s.Node.Name, inventory.Joined(status.Silent), s.Bridge.Link.Port, network.FirstPort, network.LastPort)
	})
}

// Update configures the links whose Content has changed.
func (l *Set) Update(ctx context.Context) error {
	return l.each(ctx, func(ctx context.Context, s *Placement) error {
		if s.told == digestOf(l.configOf(s)) {
			return nil
		}
		return l.configure(ctx, s)
	})
}

// runTries allows for a link that Incus is restarting, and for a busy Incus 7.0.2, which may lose the output of a command.
const runTries = 3

// run runs a command of a link. All of them can be repeated.
func (l *Set) run(ctx context.Context, s *Placement, command string, input []byte) (status link.Status, err error) {
	ctx, stop := context.WithTimeout(ctx, retry.OperationTimeout)
	defer stop()
	for try := 1; ; try++ {
		post := incus.ExecPost{Command: []string{link.Program, command}, Cwd: "/", Stdin: bytes.NewReader(input)}
		result, err := l.Engine.Instances().Exec(ctx, s.Name(), post)
		switch {
		case err != nil:
		case result.ExitCode != 0:
			err = fmt.Errorf("%s has ended with status %d: %s", command, result.ExitCode, bytes.TrimSpace(result.Stderr))
		default:
			err = json.Unmarshal(result.Stdout, &status)
		}
		if err == nil || try == runTries || l.Engine.Clock.Sleep(ctx, retry.RetryDelay) != nil {
			return status, err
		}
	}
}
