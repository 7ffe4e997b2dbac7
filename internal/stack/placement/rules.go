// Package placement chooses the cluster nodes for the replicas of a stack, following the placement rules of its Compose file. It does no I/O.
package placement

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Node is a server of an Incus cluster. It is stored in Terraform's private state, so its JSON names must not change.
type Node struct {
	Name         string            `json:"name"`
	Status       app.NodeStatus    `json:"status"`
	Evacuated    bool              `json:"evacuated,omitempty"` // stays set if the node also goes offline
	Architecture string            `json:"architecture"`
	Manager      bool              `json:"manager,omitempty"` // the node is in the provider's manager_group, and so has Swarm's role manager
	Labels       map[string]string `json:"labels,omitempty"`  // the node's user.* config keys, without that prefix
}

// Online reports whether a node can get new instances.
func (n Node) Online() bool { return n.Status == app.NodeOnline }

// Rules hold a Compose file's constraints on the nodes of a service.
type Rules struct {
	Global      bool // run one replica on each node
	Constraints []Constraint
	MaxPerNode  int // the maximum number of replicas per node; 0 means no limit
}

// Constraint is an element of deploy.placement.constraints.
type Constraint struct {
	Key, Operator, Value string
}

func (c Constraint) String() string { return c.Key + " " + c.Operator + " " + c.Value }

const labelPrefix = "node.labels."

var (
	constraintPattern = regexp.MustCompile(`^\s*([\w.-]+)\s*(==|!=)\s*(\S.*?)\s*$`)
	// architectures maps Go's architecture names, which Docker also accepts, to those that Incus reports.
	architectures = map[string]string{"amd64": "x86_64", "arm64": "aarch64"}
)

// ParseConstraint parses a constraint in the syntax of Docker Swarm, such as "node.role == manager".
func ParseConstraint(text string) (Constraint, error) {
	parts := constraintPattern.FindStringSubmatch(text)
	if parts == nil {
		return Constraint{}, fmt.Errorf("the constraint %q is not KEY == VALUE or KEY != VALUE", text)
	}
	c := Constraint{Key: parts[1], Operator: parts[2], Value: parts[3]}
	if _, known := c.valueOf(Node{}); !known {
		return c, fmt.Errorf("the constraint %q has an unknown key. Use node.hostname, node.role, node.platform.arch or %sNAME", text, labelPrefix)
	}
	if c.Key == "node.role" && !slices.Contains([]string{"manager", "worker"}, strings.ToLower(c.Value)) {
		return c, fmt.Errorf("the constraint %q has an unknown role. Use manager or worker", text)
	}
	return c, nil
}

// valueOf returns the node's value for the constraint's key, and whether the key is supported.
func (c Constraint) valueOf(n Node) (value string, known bool) {
	switch c.Key {
	case "node.hostname", "node.id":
		return n.Name, true
	case "node.platform.os":
		return "linux", true
	case "node.platform.arch":
		return n.Architecture, true
	case "node.role":
		if n.Manager {
			return "manager", true
		}
		return "worker", true
	}
	label, known := strings.CutPrefix(c.Key, labelPrefix)
	return n.Labels[label], known && label != ""
}

// Allows reports whether a node meets the constraint. Like Docker, it ignores the case of values.
func (c Constraint) Allows(n Node) bool {
	have, _ := c.valueOf(n)
	want := c.Value
	if c.Key == "node.platform.arch" {
		want = cmp.Or(architectures[want], want)
	}
	return strings.EqualFold(have, want) == (c.Operator == "==")
}

// Pin returns the constraint that pins a service to one node, by name or by the manager role, and reports whether there is one. A label doesn't pin a
// service, because other nodes can be given the same label. A global service is never pinned.
func (r Rules) Pin() (Constraint, bool) {
	for _, c := range r.Constraints {
		isManager := c.Key == "node.role" && c.Allows(Node{Manager: true})
		isNamed := c.Operator == "==" && slices.Contains([]string{"node.hostname", "node.id"}, c.Key)
		if isManager || isNamed {
			return c, !r.Global
		}
	}
	return Constraint{}, false
}

// Allows reports whether a node meets all constraints.
func (r Rules) Allows(n Node) bool {
	return !slices.ContainsFunc(r.Constraints, func(c Constraint) bool { return !c.Allows(n) })
}
