// Package traefik turns the labels of services into the configuration of Traefik's file provider, as Docker's provider of Traefik 3.7 reads them.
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

// Config returns the content of a YAML file. It translates all labels or none, so that no route loses a middleware. With exposedByDefault,
// services with labels of Traefik need no traefik.enable.
func Config(services []Service, exposedByDefault bool) (string, error) {
	all := merged{root: &node{option: options()}, owners: map[string]string{}}
	var errs []error
	unknown := false
	for _, s := range services {
		for _, err := range all.add(s, exposedByDefault) {
			if errors.Is(err, ErrUnknown) {
				unknown = true
			} else {
				errs = append(errs, fmt.Errorf("%s: %w", s, err))
			}
		}
	}
	switch err := errors.Join(append(errs, all.checkShadows())...); {
	case err != nil:
		return "", err
	case unknown:
		return "", ErrUnknown
	case len(all.root.below) == 0:
		return "{}\n", nil
	}
	text, err := json.MarshalIndent(all.root.plain(), "", "  ")
	return strings.ReplaceAll(string(text), "{{", `{\u007b`) + "\n", err // Traefik reads the file as a Go template
}

// String returns how messages name the service.
func (s Service) String() string { return fmt.Sprintf("service %q of stack %q", s.Name, s.Stack) }

// merged is the configuration of several services.
type merged struct {
	root     *node
	owners   map[string]string // the service that defines a part such as "http.routers.web"
	fromFile []string          // the parts that labels name with @file, which other files define
}

func (m *merged) add(s Service, exposedByDefault bool) []error {
	enabled, err := s.enabled(exposedByDefault)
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
	m.fromFile = append(m.fromFile, namedInFiles(s.Labels)...)
	if errs := s.complete(own); len(errs) > 0 {
		return errs
	}
	for _, protocol := range slices.Sorted(maps.Keys(own.below)) {
		for _, kind := range slices.Sorted(maps.Keys(own.get(protocol))) {
			section := m.root.child(protocol).child(kind)
			parts := own.get(protocol, kind)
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

// merge adds a router, a middleware or a service. It reports false if another one has that name. Services may differ in their servers.
func (n *node) merge(name string, part *node) bool {
	have := n.below[name]
	if have == nil {
		if n.below == nil {
			n.below = map[string]*node{}
		}
		n.below[name] = part
		return true
	}
	if servers := have.get("loadBalancer", "servers"); servers != nil {
		servers[fmt.Sprintf("[%d]", len(servers))] = part.get("loadBalancer", "servers")["[0]"]
		part.get("loadBalancer")["servers"] = have.get("loadBalancer")["servers"]
	}
	return reflect.DeepEqual(have.plain(), part.plain())
}

// namedInFiles returns the middlewares and services that labels name with @file, such as "http.middlewares.auth".
func namedInFiles(labels map[string]*string) (paths []string) {
	for label, value := range labels {
		parts := strings.Split(strings.ToLower(label), ".")
		kind := map[string]string{"middlewares": "middlewares", "service": "services"}[parts[len(parts)-1]]
		if kind == "" || value == nil || len(parts) < 3 || !mayBeOurs(label) {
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

// checkShadows refuses a part that would take the place of one in another file. With Docker, the two had different providers.
func (m *merged) checkShadows() error {
	var errs []error
	for _, path := range slices.Compact(slices.Sorted(slices.Values(m.fromFile))) {
		if owner := m.owners[path]; owner != "" {
			errs = append(errs, fmt.Errorf("%s: traefik.%s has the same name as one that a label names with @file. Rename one of the two", owner, path))
		}
	}
	return errors.Join(errs...)
}
