package launcher

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// PortFilter is the name, or the beginning of the name, under which the launcher closes the control ports of a cluster member. Its argument is the text of
// PortRules. On the server, a second argument is the ID of the container's process 1.
const PortFilter = "homelabops-ports"

// PortRule closes a port, for TCP and UDP, to all but the given senders and the instance itself.
type PortRule struct {
	Port   int
	Admits []netip.Addr
}

// PortRules are all rules of an instance.
type PortRules []PortRule

// String returns a text such as "ports/2379=10.0.0.2,10.0.0.3/2380=10.0.0.2", which needs no quotes in a shell.
func (all PortRules) String() string {
	rules := []string{"ports"}
	for _, rule := range all {
		var senders []string
		for _, address := range rule.Admits {
			senders = append(senders, address.String())
		}
		rules = append(rules, fmt.Sprintf("%d=%s", rule.Port, strings.Join(senders, ",")))
	}
	return strings.Join(rules, "/")
}

// ParsePortRules is the reverse of PortRules.String.
func ParsePortRules(text string) (all PortRules, err error) {
	for _, one := range strings.Split(text, "/")[1:] {
		port, senders, _ := strings.Cut(one, "=")
		number, err := strconv.Atoi(port)
		if err != nil {
			return nil, err
		}
		rule := PortRule{Port: number}
		for _, sender := range strings.FieldsFunc(senders, func(r rune) bool { return r == ',' }) {
			address, err := netip.ParseAddr(sender)
			if err != nil {
				return nil, err
			}
			rule.Admits = append(rule.Admits, address)
		}
		all = append(all, rule)
	}
	return all, nil
}
