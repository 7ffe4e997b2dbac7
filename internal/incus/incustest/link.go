package incustest

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
)

// This file stands in for the links of stacks, and for the name servers of their bridges.

// named returns an instance of any project. The caller holds the lock.
func (s *Server) named(name string) *instance {
	return s.sorted()[slices.IndexFunc(s.sorted(), func(i *instance) bool { return i.Name == name })]
}

// keyOf returns a public key that changes with the instance.
func keyOf(i *instance) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(i.Name+i.Config[app.KeyRun])))
}

func (s *Server) runLink(name, command string, streams Streams) error {
	input, _ := io.ReadAll(streams.Stdin)
	s.mu.Lock()
	i := s.named(name)
	var err error
	if command == link.Configure {
		var next link.Config
		err = json.Unmarshal(input, &next)
		i.link = next.After(i.link)
	}
	status := link.Status{Key: keyOf(i)}
	for _, peer := range i.link.Peers {
		if !peer.Away && !s.hears(i, peer.Node) {
			status.Silent = append(status.Silent, peer.Node)
		}
	}
	s.mu.Unlock()
	return errors.Join(err, json.NewEncoder(streams.Stdout).Encode(status))
}

// linkOn returns the running link of a bridge on a member; nil for none. The caller holds the lock.
func (s *Server) linkOn(bridge, member string) *instance {
	for _, i := range s.sorted() {
		if i.Config[app.KeyLink] == bridge && i.Location == member && i.Running() && !s.offline(member) {
			return i
		}
	}
	return nil
}

// hears reports whether a link and that of a member know each other. The caller holds the lock.
func (s *Server) hears(i *instance, member string) bool {
	other := s.linkOn(i.Config[app.KeyLink], member)
	knows := func(a, b *instance) bool {
		return slices.ContainsFunc(a.link.Peers, func(p link.Peer) bool { return p.Node == b.Location && p.Key == keyOf(b) })
	}
	return other != nil && knows(i, other) && knows(other, i) && s.CutOff != member && s.CutOff != i.Location
}

// Resolve returns the running instances that an instance of the default project finds under a name with fixed addresses, and reaches.
func (s *Server) Resolve(from, name string) (found []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	client := s.instances[key{"default", from}]
	if client == nil {
		return nil
	}
	bridge, addresses := s.lookUp(client.Devices["eth0"]["network"], client.Location, name)
	for _, i := range s.sorted() {
		if i.Devices["eth0"]["network"] != bridge || !i.Running() || !slices.Contains(addresses, i.addresses["eth0"]) {
			continue
		}
		if own := s.linkOn(bridge, client.Location); i.Location == client.Location || (own != nil && s.hears(own, i.Location)) {
			found = append(found, i.Name)
		}
	}
	return found
}

// lookUp follows the lines of raw.dnsmasq, and returns the bridge that has the answer. The caller holds the lock.
func (s *Server) lookUp(bridge, member, name string) (string, []netip.Addr) {
	var server netip.Addr
	for line := range strings.SplitSeq(s.network(bridge).Config["raw.dnsmasq"], "\n") {
		fields := strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune("=,/", r) })
		if len(fields) == 2 && fields[0] == "server" { // the provider writes it before the lines for single names
			server, _ = netip.ParseAddr(fields[1])
		}
		if len(fields) < 3 || fields[1] != name {
			continue
		}

		server, _ = netip.ParseAddr(fields[len(fields)-1])
		switch fields[0] {
		case "cname":
			return s.lookUp(bridge, member, strings.TrimSuffix(fields[3], ".incus"))
		case "host-record":
			return bridge, []netip.Addr{server}
		}
		break
	}

	if own := s.linkOn(bridge, member); own != nil && server.IsValid() && own.addresses["eth0"] == server {
		return bridge, own.link.Names[name]
	}
	for _, peer := range s.networks {
		if server.IsValid() && peer.subnet.Addr() == server {
			return s.lookUp(peer.Name, member, name)
		}
	}
	return bridge, nil
}

// AnswersFor returns the bridge whose name server has the last word on a name that an instance on a bridge looks up.
func (s *Server) AnswersFor(bridge, name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	bridge, _ = s.lookUp(bridge, "", name)
	return bridge
}
