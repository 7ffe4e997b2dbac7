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

// This file parses labels such as traefik.http.routers.web.rule into a tree that has the structure of Traefik's configuration file.

// node is an element of the configuration tree. All values stay strings, which works because Traefik uses the same parser for labels and files.
type node struct {
	schema   *option // the schema of this node
	value    string
	children map[string]*node
}

// ensureChild returns the child with the given name, and creates it if necessary. As in Traefik, names are case-insensitive and the first spelling wins.
func (n *node) ensureChild(name string) *node {
	for other, found := range n.children {
		if strings.EqualFold(other, name) {
			return found
		}
	}
	if n.children == nil {
		n.children = map[string]*node{}
	}
	o, _ := n.schema.find(name) // the second result is only the name's spelling
	n.children[name] = &node{schema: o}
	return n.children[name]
}

// childrenAt returns the children of the node at the given path below n, or nil if there is no such node.
func (n *node) childrenAt(path ...string) map[string]*node {
	for _, name := range path {
		n = n.children[name]
		if n == nil {
			return nil
		}
	}
	return n.children
}

// set stores the value of a label in the tree. label must not include the prefix "traefik.". References to NAME@docker and NAME@swarm are changed to
// NAME@file, because the file provider now defines them.
func (n *node) set(label, value string) error {
	for part := range strings.SplitSeq(strings.ReplaceAll(label, "[", ".["), ".") {
		o, name := n.schema.find(part)
		if o == nil {
			return fmt.Errorf("is not one of Traefik 3.7, which has no %q there. Correct it, or remove it", part)
		}
		n = n.ensureChild(name)
	}
	n.value = value
	if n.isReference() {
		n.value = dockerReference.ReplaceAllString(value, "@file")
	}
	return n.schema.check(value)
}

var dockerReference = regexp.MustCompile(`@(docker|swarm)\b`)

// isReference reports whether the node's value refers to middlewares or a service by name.
func (n *node) isReference() bool {
	return slices.Contains([]string{"middlewares", "service"}, n.schema.name)
}

// toJSON converts the node to the strings, slices and maps that encode it in JSON.
func (n *node) toJSON() any {
	names := slices.Sorted(maps.Keys(n.children))
	// A switch, such as tls, is turned off with "false", and turned on with an object that holds its options, if it has any.
	switch isSwitch := n.schema.kind == "switch"; {
	case isSwitch && n.value != "" && !strings.EqualFold(n.value, "true"):
		return "false"
	case len(names) == 0 && !isSwitch:
		return n.value
	case len(names) > 0 && isIndex(names[0]): // children such as [0] and [1] are the items of a list
		var list []any
		for _, name := range names {
			list = append(list, n.children[name].toJSON())
		}
		return list
	}
	object := map[string]any{}
	for name, child := range n.children {
		object[name] = child.toJSON()
	}
	return object
}

const prefix = "traefik."

// dockerProviderLabel matches the labels that only tell Traefik's Docker provider whether and how to reach a container. They are not translated.
var dockerProviderLabel = regexp.MustCompile(`(?i)^traefik\.(enable|(docker|swarm)\.(network|allownonrunning|lbswarm))$`)

// mayBeTraefikLabel reports whether a label may be meant for Traefik. The name may contain an unexpanded variable ("$"), which could expand to anything.
// listing.LabelFile, the placeholder for the unread content of a label_file, counts too.
func mayBeTraefikLabel(label string) bool {
	known, _, hasVariable := strings.Cut(strings.ToLower(label), "$")
	return strings.HasPrefix(known, prefix) || (hasVariable && strings.HasPrefix(prefix, known)) || label == listing.LabelFile
}

var (
	// publicOption matches the labels whose value consists only of names, ports, addresses or switches, and so is not secret.
	publicOption = regexp.MustCompile(`(?i)\.(enable|network|entrypoints|middlewares|service|priority|tls|certresolver|options|main|sans|passthrough|` +
		`port|scheme|serverstransport|passhostheader|permanent|sourcerange|sslhost|allowedhosts|stsseconds|average|burst)(\[\d+\])?$`)
	// hostPart matches the hosts in a rule or a URL.
	hostPart = regexp.MustCompile("(?i)\\b(Host(SNI)?(Regexp)?|ClientIP)\\((\\s*(`[^`]*`|\"[^\"]*\")\\s*,?)+\\)|://[^/?#@\\s]*([/?#\\s]|$)")
)

// OnlyRoutes reports whether text, the value of a variable that may be private, is used in a Traefik label only for routing, so that the label is safe to
// show. That is the case if text occurs only in the label's name, in a host name, or in an option that holds no secrets. It returns false for labels that
// are not Traefik's.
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

// errWithheld is the error for a label whose value is nil, because it uses a private variable and OnlyRoutes doesn't apply.
var errWithheld = errors.New("has a value from secrets_wo or an env file, which the stack doesn't show. " +
	`If it is a domain or a port from an env file, the stack's next change shows it: set follow_tags_retry = "labels" there. ` +
	"Otherwise set that variable in the stack's `variables`, which are in the state. Give passwords to Traefik in a usersfile")

// parse builds the configuration tree from the labels of one service. It returns an error for each label that can't be translated.
func parse(labels map[string]*string) (*node, []error) {
	root := &node{schema: options()}
	var errs []error
	for _, label := range slices.Sorted(maps.Keys(labels)) {
		var err error
		switch value := labels[label]; {
		case !mayBeTraefikLabel(label), dockerProviderLabel.MatchString(label): // ignored
		case label == listing.LabelFile:
			err = errors.New("is not read, and may have a middleware. Move its lines to labels")
		case value == nil: // the value may be secret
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
