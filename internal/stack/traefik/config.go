// Package traefik translates the Traefik labels of Compose services into a configuration for Traefik's file provider. It interprets the labels as the
// Docker provider of Traefik 3.7 does.
package traefik

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Config returns the content of the configuration file, as JSON, which is also valid YAML. It fails if any label can't be translated, because a route must
// never lose a middleware. If exposedByDefault is set, a service that has Traefik labels doesn't need traefik.enable.
func Config(services []Service, exposedByDefault bool) (string, error) {
	all := mergedConfig{root: &node{schema: options()}, owners: map[string]string{}}
	var errs []error
	hasUnknownPort := false // a service's port comes from an image that has not been read yet; any other error takes precedence
	for _, s := range services {
		for _, err := range all.add(s, exposedByDefault) {
			if errors.Is(err, ErrUnknownPort) {
				hasUnknownPort = true
			} else {
				errs = append(errs, fmt.Errorf("%s: %w", s, err))
			}
		}
	}

	switch err := errors.Join(append(errs, all.checkNameCollisions())...); {
	case err != nil:
		return "", err
	case hasUnknownPort:
		return "", ErrUnknownPort
	case len(all.root.children) == 0:
		return "{}\n", nil
	}

	text, err := json.MarshalIndent(all.root.toJSON(), "", "  ")
	return strings.ReplaceAll(string(text), "{{", `{\u007b`) + "\n", err // escape "{{", because Traefik reads the file as a Go template
}

// String describes the service for messages.
func (s Service) String() string { return fmt.Sprintf("service %q of stack %q", s.Name, s.Stack) }

// mergedConfig combines the configurations of several services. A "part" of it is one of Traefik's routers, middlewares or services. A
// Traefik service is the set of servers behind a router, whereas the type Service is a Compose service.
type mergedConfig struct {
	root           *node
	owners         map[string]string // the Compose service that defines each part, keyed by a path such as "http.routers.web"
	fileReferences []string          // the paths of the parts that labels refer to with @file, which other files must define
}

// add translates the labels of a service and merges the result into m. It ignores a service that is not enabled for Traefik.
func (m *mergedConfig) add(s Service, exposedByDefault bool) []error {
	enabled, err := s.isEnabled(exposedByDefault)
	if err != nil {
		return []error{err}
	}
	if !enabled {
		return nil
	}

	own, errs := parse(s.Labels)
	if len(errs) > 0 {
		return errs
	}
	m.fileReferences = append(m.fileReferences, fileReferences(s.Labels)...)
	if errs := s.addDefaults(own); len(errs) > 0 {
		return errs
	}

	for _, protocol := range slices.Sorted(maps.Keys(own.children)) {
		for _, kind := range slices.Sorted(maps.Keys(own.childrenAt(protocol))) {
			section := m.root.ensureChild(protocol).ensureChild(kind)
			parts := own.childrenAt(protocol, kind)
			for _, name := range slices.Sorted(maps.Keys(parts)) {
				path := protocol + "." + kind + "." + name
				if !section.merge(name, parts[name]) {
					errs = append(errs, fmt.Errorf("traefik.%s differs from that of %s. Rename one of the two", path, m.owners[path]))
				}
				m.owners[path] = s.String()
			}
		}
	}
	return errs
}

// merge adds a part to the section n. It reports false if the section has a different part of the same name. As an exception, two Traefik services that
// differ only in their servers are combined into one that balances over all of them.
func (n *node) merge(name string, part *node) bool {
	have := n.children[name]
	if have == nil {
		if n.children == nil {
			n.children = map[string]*node{}
		}
		n.children[name] = part
		return true
	}

	// Append the new part's only server to the existing list, and give both parts that list, so that the comparison ignores the servers.
	if servers := have.childrenAt("loadBalancer", "servers"); servers != nil {
		servers[fmt.Sprintf("[%d]", len(servers))] = part.childrenAt("loadBalancer", "servers")["[0]"]
		part.childrenAt("loadBalancer")["servers"] = have.childrenAt("loadBalancer")["servers"]
	}
	return reflect.DeepEqual(have.toJSON(), part.toJSON())
}

// fileReferences returns the paths of the middlewares and services that labels refer to with @file, such as "http.middlewares.auth".
func fileReferences(labels map[string]*string) (paths []string) {
	for label, value := range labels {
		parts := strings.Split(strings.ToLower(label), ".")
		// In traefik.PROTOCOL.routers.NAME.service, the last element tells which kind of part the value names.
		kind := map[string]string{"middlewares": "middlewares", "service": "services"}[parts[len(parts)-1]]
		if kind == "" || value == nil || len(parts) < 3 || !mayBeTraefikLabel(label) {
			continue
		}
		for reference := range strings.SplitSeq(*value, ",") {
			if name, is := strings.CutSuffix(strings.TrimSpace(reference), "@file"); is {
				paths = append(paths, parts[1]+"."+kind+"."+name)
			}
		}
	}
	return paths
}

// checkNameCollisions rejects a part that has the same name as a part in another file. Under Docker the two were distinct (NAME@docker and NAME@file), but
// now both belong to the file provider, and one would replace the other.
func (m *mergedConfig) checkNameCollisions() error {
	var errs []error
	for _, path := range slices.Compact(slices.Sorted(slices.Values(m.fileReferences))) {
		if owner := m.owners[path]; owner != "" {
			errs = append(errs, fmt.Errorf("%s: traefik.%s has the same name as one that a label names with @file. Rename one of the two", owner, path))
		}
	}
	return errors.Join(errs...)
}
