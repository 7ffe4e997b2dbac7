package traefik

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
)

// node is a part of the configuration. Labels and files share Traefik's parser, so all values can stay text.
type node struct {
	option *option
	value  string
	below  map[string]*node
}

// child returns the node with a name, and creates it if necessary. As in Traefik, the first spelling of a name counts.
func (n *node) child(name string) *node {
	for other, found := range n.below {
		if strings.EqualFold(other, name) {
			return found
		}
	}
	if n.below == nil {
		n.below = map[string]*node{}
	}
	o, _ := n.option.find(name)
	n.below[name] = &node{option: o}
	return n.below[name]
}

// get returns the nodes below a path; nil if there are none.
func (n *node) get(path ...string) map[string]*node {
	for _, name := range path {
		n = n.below[name]
		if n == nil {
			return nil
		}
	}
	return n.below
}

// set adds a label, without "traefik." at its beginning.
func (n *node) set(label, value string) error {
	for part := range strings.SplitSeq(strings.ReplaceAll(label, "[", ".["), ".") {
		o, name := n.option.find(part)
		if o == nil {
			return fmt.Errorf("is not one of Traefik 3.7, which has no %q there. Correct it, or remove it", part)
		}
		n = n.child(name)
	}
	n.value = value
	if n.isReference() {
		n.value = ofDocker.ReplaceAllString(value, "@file")
	}
	return n.option.check(value)
}

var ofDocker = regexp.MustCompile(`@(docker|swarm)\b`)

// isReference reports whether the value has the names of other parts of the configuration.
func (n *node) isReference() bool {
	return slices.Contains([]string{"middlewares", "service"}, n.option.name)
}

// plain returns the node as JSON has it.
func (n *node) plain() any {
	names := slices.Sorted(maps.Keys(n.below))
	switch isSwitch := n.option.kind == "switch"; {
	case isSwitch && n.value != "" && !strings.EqualFold(n.value, "true"):
		return "false"
	case len(names) == 0 && !isSwitch:
		return n.value
	case len(names) > 0 && isIndex(names[0]):
		var list []any
		for _, name := range names {
			list = append(list, n.below[name].plain())
		}
		return list
	}
	object := map[string]any{}
	for name, child := range n.below {
		object[name] = child.plain()
	}
	return object
}

const prefix = "traefik."

// ofProvider matches the labels that tell Docker's provider how to find a container.
var ofProvider = regexp.MustCompile(`(?i)^traefik\.(enable|(docker|swarm)\.(network|allownonrunning|lbswarm))$`)

// mayBeOurs reports whether a label may be one of Traefik's. A variable may stand for any part of its name.
func mayBeOurs(label string) bool {
	known, _, hidden := strings.Cut(strings.ToLower(label), "$")
	return strings.HasPrefix(known, prefix) || (hidden && strings.HasPrefix(prefix, known)) || label == listing.LabelFile
}

var (
	// publicOption matches the labels whose whole value is names, ports, addresses or switches.
	publicOption = regexp.MustCompile(`(?i)\.(enable|network|entrypoints|middlewares|service|priority|tls|certresolver|options|main|sans|passthrough|` +
		`port|scheme|serverstransport|passhostheader|permanent|sourcerange|sslhost|allowedhosts|stsseconds|average|burst)(\[\d+\])?$`)
	// hostPart matches the hosts in a rule or a URL.
	hostPart = regexp.MustCompile("(?i)\\b(Host(SNI)?(Regexp)?|ClientIP)\\((\\s*(`[^`]*`|\"[^\"]*\")\\s*,?)+\\)|://[^/?#@\\s]*([/?#\\s]|$)")
)

// OnlyRoutes reports whether a label is one of Traefik's, and has a text only where no secret can be: in its name, as a host, or as a plain option.
func OnlyRoutes(label, value, text string) bool {
	if !strings.HasPrefix(strings.ToLower(label), prefix) {
		return false
	}
	if publicOption.MatchString(label) || text == "" {
		return true
	}

	isElsewhere := strings.Contains(hostPart.ReplaceAllString(value, " "), text)
	isInHost := slices.ContainsFunc(hostPart.FindAllString(value, -1), func(host string) bool { return strings.Contains(host, text) })
	return !isElsewhere && (isInHost || strings.Contains(label, text))
}

var errWithheld = errors.New("has a value from secrets_wo or an env file, which the stack doesn't show. " +
	`If it is a domain or a port from an env file, the stack's next change shows it: set follow_tags_retry = "labels" there. ` +
	"Otherwise set that variable in the stack's `variables`, which are in the state. Give passwords to Traefik in a usersfile")

// parse returns what the labels of a service say, and an error for each label that can't be translated.
func parse(labels map[string]*string) (*node, []error) {
	root := &node{option: options()}
	var errs []error
	for _, label := range slices.Sorted(maps.Keys(labels)) {
		var err error
		switch value := labels[label]; {
		case !mayBeOurs(label), ofProvider.MatchString(label):
		case label == listing.LabelFile:
			err = errors.New("is not read, and may have a middleware. Move its lines to labels")
		case value == nil:
			err = errWithheld
		case strings.HasPrefix(strings.ToLower(label), prefix):
			err = root.set(label[len(prefix):], *value)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s %w", label, err))
		}
	}
	return root, errs
}
