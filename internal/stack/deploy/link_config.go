package deploy

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/netip"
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

func (l *Links) configOf(s *linkSite) link.Config {
	c := link.Config{Addresses: s.bridge.AddressesOf(""), Names: map[string][]netip.Addr{}}
	for name, all := range s.bridge.LinkedNames() {
		c.Names[strings.ToLower(name)] = slices.DeleteFunc(slices.Clone(all), func(address netip.Addr) bool { return !l.serving[address] })
	}

	for _, other := range slices.Concat(l.sites, l.away) {
		if end, has := s.bridge.Link.Nodes[other.node.Name]; has && other != s && other.bridge.Name == s.bridge.Name {
			c.Peers = append(c.Peers, link.Peer{Node: other.node.Name, Endpoint: end.Endpoint, Own: end.Own, Key: other.key, Away: !other.node.Online()})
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
func (l *Links) configure(ctx context.Context, s *linkSite) error {
	c := l.configOf(s)
	s.told = "" // the command may take effect even if it returns an error
	if _, err := l.run(ctx, s, link.Configure, textOf(c)); err != nil {
		return err
	}
	s.told = digestOf(c)
	tags := map[string]string{app.KeyLinkKey: s.key, app.KeyLinkConfig: s.told}
	return retry.WhileTemporary(ctx, l.Engine.Clock, func() error {
		return l.Engine.Instances().Tag(ctx, s.name(), descriptionOf(l.Network.Owner), tags)
	})
}

// Await returns an error unless each link hears all others.
func (l *Links) Await(ctx context.Context) error {
	return l.each(ctx, func(ctx context.Context, s *linkSite) error {
		if len(l.configOf(s).Peers) == 0 {
			return nil
		}
		status, err := l.run(ctx, s, link.AwaitPeers, nil)
		if err != nil || len(status.Silent) == 0 {
			return err
		}
		return fmt.Errorf("node %s hears nothing from %s at UDP port %d. Check that the nodes are up, and allow the UDP ports %d to %d between them",
			s.node.Name, inventory.Joined(status.Silent), s.bridge.Link.Port, network.FirstPort, network.LastPort)
	})
}

// Switch implements traffic.Names.
func (l *Links) Switch(ctx context.Context, from, to *inventory.Instance) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if from != nil {
		delete(l.serving, inventory.FixedAddress(from.Devices))
	}
	if to != nil {
		l.serving[inventory.FixedAddress(to.Devices)] = true
	}
	return l.each(ctx, func(ctx context.Context, s *linkSite) error {
		if s.told == digestOf(l.configOf(s)) {
			return nil
		}
		return l.configure(ctx, s)
	})
}

// runTries allows for a link that Incus is restarting, and for a busy Incus 7.0.2, which may lose the output of a command.
const runTries = 3

// run runs a command of a link. All of them can be repeated.
func (l *Links) run(ctx context.Context, s *linkSite, command string, input []byte) (status link.Status, err error) {
	ctx, stop := context.WithTimeout(ctx, retry.OperationLimit)
	defer stop()
	for try := 1; ; try++ {
		post := incus.ExecPost{Command: []string{link.Program, command}, Cwd: "/", Stdin: bytes.NewReader(input)}
		result, err := l.Engine.Instances().Exec(ctx, s.name(), post)
		switch {
		case err != nil:
		case result.ExitCode != 0:
			err = fmt.Errorf("%s has ended with status %d: %s", command, result.ExitCode, bytes.TrimSpace(result.Stderr))
		default:
			err = json.Unmarshal(result.Stdout, &status)
		}
		if err == nil || try == runTries || l.Engine.Clock.Sleep(ctx, retry.RetryPause) != nil {
			return status, err
		}
	}
}
