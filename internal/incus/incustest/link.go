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

// This file simulates name resolution and connectivity on a stack's bridges. Names are resolved by the bridge's dnsmasq and by links: helper containers,
// one per bridge and cluster member, that resolve the names of replicas and tunnel packets to each other.

// instanceNamed returns the instance with the given name, from any project. The instance must exist. The caller holds the lock.
func (s *Server) instanceNamed(name string) *instance {
	return s.sorted()[slices.IndexFunc(s.sorted(), func(i *instance) bool { return i.Name == name })]
}

// fakePublicKey returns the public key of a link. It changes when the link's instance is replaced.
func fakePublicKey(i *instance) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(i.Name+i.Config[app.KeyRun])))
}

// runLink simulates a command of the link program. It stores the configuration if the command is link.Configure, and always prints the link's status.
func (s *Server) runLink(name, command string, streams Streams) error {
	input, _ := io.ReadAll(streams.Stdin)
	s.mu.Lock()
	i := s.instanceNamed(name)
	var err error
	if command == link.Configure {
		var next link.Config
		err = json.Unmarshal(input, &next)
		i.link = next.WithKeysFrom(i.link)
	}

	status := link.Status{Key: fakePublicKey(i)}
	for _, peer := range i.link.Peers {
		if !peer.Away && !s.hasTunnelTo(i, peer.Node) {
			status.Silent = append(status.Silent, peer.Node)
		}
	}
	s.mu.Unlock()
	return errors.Join(err, json.NewEncoder(streams.Stdout).Encode(status))
}

// linkOn returns the running link of a bridge on a member, or nil if there is none. The caller holds the lock.
func (s *Server) linkOn(bridge, member string) *instance {
	for _, i := range s.sorted() {
		if i.Config[app.KeyLink] == bridge && i.Location == member && i.Running() && !s.offline(member) {
			return i
		}
	}
	return nil
}

// hasTunnelTo reports whether the link i can exchange packets with the link on another member: each must be configured with the other's key, and neither
// member may be Server.CutOff. The caller holds the lock.
func (s *Server) hasTunnelTo(i *instance, member string) bool {
	other := s.linkOn(i.Config[app.KeyLink], member)
	knows := func(a, b *instance) bool {
		return slices.ContainsFunc(a.link.Peers, func(p link.Peer) bool { return p.Node == b.Location && p.Key == fakePublicKey(b) })
	}
	return other != nil && knows(i, other) && knows(other, i) && s.CutOff != member && s.CutOff != i.Location
}

// Resolve looks up a DNS name as the instance from in the default project would, and returns the running instances at the resulting addresses that it can
// reach. It only supports names with fixed addresses.
func (s *Server) Resolve(from, name string) (found []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	client := s.instances[key{"default", from}]
	if client == nil {
		return nil
	}

	bridge, addresses := s.lookUp(networkOf(client.Devices["eth0"]), client.Location, name)
	for _, i := range s.sorted() {
		if networkOf(i.Devices["eth0"]) != bridge || !i.Running() || !slices.Contains(addresses, i.addresses["eth0"]) {
			continue
		}
		if own := s.linkOn(bridge, client.Location); i.Location == client.Location || (own != nil && s.hasTunnelTo(own, i.Location)) {
			found = append(found, i.Name)
		}
	}
	return found
}

// lookUp resolves a name by interpreting the bridge's raw.dnsmasq, and follows forwarding to a link or to another bridge. It returns the bridge that gave
// the final response, and the addresses. The caller holds the lock.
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

// AnswersFor returns the bridge whose DNS server gives the final response when an instance on the given bridge looks up a name.
func (s *Server) AnswersFor(bridge, name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	bridge, _ = s.lookUp(bridge, "", name)
	return bridge
}
