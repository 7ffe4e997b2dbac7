// Package placement chooses the nodes for the replicas of a stack, without I/O.
package placement

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Node is a member of a cluster. Private state has it, so its JSON names never change.
type Node struct {
	Name         string            `json:"name"`
	Status       app.NodeStatus    `json:"status"`
	Evacuated    bool              `json:"evacuated,omitempty"` // also while it is offline
	Architecture string            `json:"architecture"`
	Manager      bool              `json:"manager,omitempty"`
	Labels       map[string]string `json:"labels,omitempty"` // its user.* keys, without that prefix
}

// Online reports whether a node can get new instances.
func (n Node) Online() bool { return n.Status == app.NodeOnline }

// Rules hold a Compose file's constraints on the nodes of a service.
type Rules struct {
	Global      bool // one replica on each node
	Constraints []Constraint
	MaxPerNode  int // 0 for any number
}

// Constraint is an element of deploy.placement.constraints.
type Constraint struct {
	Key, Operator, Value string
}

func (c Constraint) String() string { return c.Key + " " + c.Operator + " " + c.Value }

const labelPrefix = "node.labels."

var (
	constraintPattern = regexp.MustCompile(`^\s*([\w.-]+)\s*(==|!=)\s*(\S.*?)\s*$`)
	// architectures has the names of Go, which Docker also accepts.
	architectures = map[string]string{"amd64": "x86_64", "arm64": "aarch64"}
)

// ParseConstraint reads a constraint as Docker Swarm does.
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

// Pin returns the constraint that names the one node of a service. A label is none, because other nodes can get it.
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
