package fleet

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Incus is the part of the Incus client that Read needs.
type Incus interface {
	GetServer(ctx context.Context) (*incus.Server, error)
	GetClusterMembers(ctx context.Context) ([]incus.ClusterMember, error)
	MemberResponds(ctx context.Context, name string) bool
}

// Mode distinguishes a standalone server from a cluster.
type Mode string

// Modes.
const (
	Standalone Mode = "standalone"
	Cluster    Mode = "cluster"
)

// ModeOf returns the mode of a server.
func ModeOf(server *incus.Server) Mode {
	if server.Environment.ServerClustered {
		return Cluster
	}
	return Standalone
}

// Fleet describes an Incus cluster or standalone server.
type Fleet struct {
	Mode  Mode
	Nodes []Node // sorted by name
}

// Node is a cluster member, or a standalone server.
type Node struct {
	Name         string
	Status       app.NodeStatus
	Evacuated    bool   // or on its way there or back; also if Status is offline
	Message      string // the server's explanation of the status
	Address      string // URL of its API; empty for a standalone server
	Description  string
	Architecture string
	Groups       []string
	Roles        []string
	Config       map[string]string
}

// Online reports whether the node can run instances.
func (n Node) Online() bool { return n.Status == app.NodeOnline }

// Read reads the server's nodes and mode.
func Read(ctx context.Context, server Incus) (Fleet, error) {
	info, err := server.GetServer(ctx)
	if err != nil {
		return Fleet{}, fmt.Errorf("could not read the server information: %w", err)
	}
	env := info.Environment
	if ModeOf(info) == Standalone {
		node := Node{Name: env.ServerName, Status: app.NodeOnline}
		if len(env.Architectures) > 0 {
			node.Architecture = env.Architectures[0] // the server's own architecture comes first
		}
		return Fleet{Mode: Standalone, Nodes: []Node{node}}, nil
	}
	members, err := server.GetClusterMembers(ctx)
	if err != nil {
		return Fleet{}, fmt.Errorf("could not list the cluster members: %w", err)
	}
	f := Fleet{Mode: Cluster}
	for _, m := range members {
		node := Node{
			Name: m.ServerName, Status: app.NodeStatus(strings.ToLower(m.Status)), Message: m.Message, Address: m.URL, Description: m.Description,
			Architecture: m.Architecture, Groups: m.Groups, Roles: m.Roles, Config: m.Config,
		}
		node.Evacuated = slices.Contains([]string{"Evacuating", "Evacuated", "Restoring"}, m.Status)
		if node.Evacuated && !server.MemberResponds(ctx, node.Name) {
			node.Status = app.NodeOffline
		}
		f.Nodes = append(f.Nodes, node)
	}
	slices.SortFunc(f.Nodes, func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
	return f, nil
}

// Node returns the node with the given name.
func (f Fleet) Node(name string) (Node, bool) {
	for _, n := range f.Nodes {
		if n.Name == name {
			return n, true
		}
	}
	return Node{}, false
}

// Group returns the nodes of a cluster group, sorted by name.
func (f Fleet) Group(name string) []Node {
	var nodes []Node
	for _, n := range f.Nodes {
		if slices.Contains(n.Groups, name) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// All returns the names of all nodes.
func (f Fleet) All() []string {
	var names []string
	for _, n := range f.Nodes {
		names = append(names, n.Name)
	}
	return names
}

// Offline returns the names of the nodes that don't answer. While there is one, Incus changes no network and no ACL that is in use.
func (f Fleet) Offline() (names []string) {
	for _, n := range f.Nodes {
		if n.Status == app.NodeOffline {
			names = append(names, n.Name)
		}
	}
	return names
}

// Names returns a comma-separated list of all node names.
func (f Fleet) Names() string { return strings.Join(f.All(), ", ") }
