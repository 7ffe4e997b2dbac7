package incustest

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// ACL returns a network ACL.
func (s *Server) ACL(name string) (incus.NetworkACL, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	acl, there := s.acls[name]
	return acl, there
}

// Network returns a managed network.
func (s *Server) Network(name string) (incus.Network, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.network(name); n != nil {
		return n.Network, true
	}
	return incus.Network{}, false
}

// postNetwork creates a network. With the parameter target, it only defines the network on that cluster member.
func (s *Server) postNetwork(r *http.Request) (reply, error) {
	var post incus.Network
	if err := read(r, &post); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if target := r.URL.Query().Get("target"); target != "" {
		return s.defineNetwork(post, target)
	}

	existing := s.network(post.Name)
	hasAddress := func(n *network) bool { return n != existing && n.Config["ipv4.address"] == post.Config["ipv4.address"] }
	switch {
	case existing != nil && existing.Status != "Pending":
		return nil, fail(http.StatusConflict, fmt.Sprintf("Network %q already exists", post.Name))
	case post.Type == "bridge" && len(s.members) > 1 && (existing == nil || len(existing.defined) < len(s.members)):
		return nil, refuse("Network not pending on all members (use --target <node> first)")
	case post.Type == "bridge" && len(post.Name) > 15:
		return nil, fail(http.StatusBadRequest, "Network interface is too long (maximum 15 characters)")
	case s.checkACLs(post.Config) != nil:
		return nil, s.checkACLs(post.Config)
	case post.Type == "bridge" && strings.Contains(post.Config["ipv4.address"], "/") && slices.ContainsFunc(s.networks, hasAddress):
		return nil, fail(http.StatusInternalServerError, "The DNS and DHCP service exited prematurely: Address already in use")
	case post.Config["ipv4.address"] == "auto":
		// Try subnets until one is unused. The first condition makes the loop run at least once.
		taken := func(n *network) bool { return n.Config["ipv4.address"] == post.Config["ipv4.address"] }
		for n := len(s.networks); n == len(s.networks) || slices.ContainsFunc(s.networks, taken); n++ {
			post.Config["ipv4.address"] = fmt.Sprintf("10.150.%d.1/24", n)
		}
	}

	n := newNetwork(post.Name, post.Type, post.Config["ipv4.address"])
	maps.Copy(n.Config, post.Config)
	s.networks = append(slices.DeleteFunc(s.networks, func(other *network) bool { return other == existing }), n)
	return created("/1.0/networks/" + n.Name), nil
}

func aclsOf(config map[string]string) []string {
	return strings.FieldsFunc(config["security.acls"], func(r rune) bool { return r == ',' })
}

// checkACLs returns an error unless the ACLs of a network exist. The caller holds the lock.
func (s *Server) checkACLs(config map[string]string) error {
	for _, name := range aclsOf(config) {
		if _, exists := s.acls[name]; !exists {
			return fail(http.StatusBadRequest, fmt.Sprintf("Network ACL %q does not exist", name))
		}
	}
	return nil
}

// defineNetwork defines a network on one cluster member, and creates it as pending if necessary. The caller holds the lock.
func (s *Server) defineNetwork(post incus.Network, member string) (reply, error) {
	n := s.network(post.Name)
	if n == nil {
		n = &network{Network: incus.Network{Name: post.Name, Type: post.Type, Managed: true, Status: "Pending", Config: map[string]string{}}}
		s.networks = append(s.networks, n)
	}
	if n.Status != "Pending" || slices.Contains(n.defined, member) {
		return nil, fail(http.StatusConflict, fmt.Sprintf("Network %q is already defined on member %q", post.Name, member))
	}
	n.defined = append(n.defined, member)
	return created("/1.0/networks/" + n.Name), nil
}

func (s *Server) patchNetwork(r *http.Request) (reply, error) {
	var patch incus.Network
	if err := read(r, &patch); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.network(r.PathValue("network"))
	if n == nil {
		return nil, fail(http.StatusNotFound, "Network not found")
	}
	if err := s.checkACLs(patch.Config); err != nil {
		return nil, err
	}

	n.Config = maps.Clone(n.Config)
	maps.Copy(n.Config, patch.Config)
	maps.DeleteFunc(n.Config, func(key, value string) bool { _, isSent := patch.Config[key]; return isSent && value == "" })
	return object(struct{}{}), nil
}

func (s *Server) deleteNetwork(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.network(r.PathValue("network"))
	if n == nil {
		return nil, fail(http.StatusNotFound, "Network not found")
	}
	if len(s.usersOfNetwork(n)) > 0 {
		return nil, fail(http.StatusBadRequest, "The network is currently in use")
	}
	s.networks = slices.DeleteFunc(s.networks, func(other *network) bool { return other == n })
	return object(struct{}{}), nil
}

// serveACL handles all requests for ACLs. Their rules are stored, but not enforced.
func (s *Server) serveACL(r *http.Request) (reply, error) {
	sent := incus.NetworkACL{Name: r.PathValue("acl")}
	if r.Method == http.MethodPost || r.Method == http.MethodPut {
		if err := read(r, &sent); err != nil {
			return nil, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	stored, exists := s.acls[sent.Name]
	switch {
	case sent.Name == "" && r.Method == http.MethodGet:
		all := slices.AppendSeq([]incus.NetworkACL{}, maps.Values(s.acls))
		return list(r, all, func(acl incus.NetworkACL) string { return "/1.0/network-acls/" + acl.Name }), nil
	case exists && r.Method == http.MethodPost:
		return nil, fail(http.StatusBadRequest, "The network ACL already exists")
	case !exists && r.Method != http.MethodPost:
		return nil, fail(http.StatusNotFound, "Network ACL not found")
	case r.Method == http.MethodGet:
		return objectWithETag(stored, etagOf(stored)), nil
	case r.Method != http.MethodDelete:
		s.acls[sent.Name] = sent
	case slices.ContainsFunc(s.networks, func(n *network) bool { return slices.Contains(aclsOf(n.Config), sent.Name) }):
		return nil, fail(http.StatusInternalServerError, "Cannot delete an ACL that is in use")
	default:
		delete(s.acls, sent.Name)
	}
	return object(struct{}{}), nil
}

// getLog returns an instance's lxc.log, as provided by Server.OnLog.
func (s *Server) getLog(r *http.Request) (reply, error) {
	if s.OnLog == nil {
		return nil, fail(http.StatusNotFound, "Log file not found")
	}
	return rawReply{"application/octet-stream", []byte(s.OnLog(r.PathValue("name")))}, nil
}
