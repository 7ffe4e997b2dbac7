package traefik

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// This file adds the defaults that Traefik derives from a container when it reads labels from Docker, such as the address and the port. Traefik can't know
// them when it reads the same configuration from a file. "Docker provider" is Traefik's name for the first way, and has nothing to do with Terraform.

// Service is a Compose service of a stack, as opposed to a service in Traefik's configuration.
type Service struct {
	Stack, Name string
	Host        string             // the host name at which Traefik reaches the service
	Port        int                // the lowest exposed port; 0 if there is none, or UnknownPort
	Labels      map[string]*string // a value is nil if the stack withholds it because it may be secret
}

// UnknownPort is the Port of a service whose image has yet to be read.
const UnknownPort = -1

// ErrUnknownPort means that the configuration depends on an UnknownPort.
var ErrUnknownPort = errors.New("the port is not known yet")

// isEnabled reports whether Traefik would route to the service. Without the label traefik.enable, that is the case if byDefault is set and the service has
// any label that may be Traefik's.
func (s Service) isEnabled(byDefault bool) (bool, error) {
	for label, value := range s.Labels {
		if !strings.EqualFold(label, prefix+"enable") {
			continue
		}
		if value == nil {
			return false, fmt.Errorf("%s %w", label, errWithheld)
		}
		on, err := strconv.ParseBool(*value)
		if err != nil {
			return false, fmt.Errorf("%s must be true or false", label)
		}
		return on, nil
	}
	return byDefault && slices.ContainsFunc(slices.Collect(maps.Keys(s.Labels)), mayBeTraefikLabel), nil
}

// defaultName returns the name that the Docker provider gives a router or a service if the labels have none.
func (s Service) defaultName() string {
	separates := func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsNumber(c) }
	return strings.Join(strings.FieldsFunc(s.Name+"_"+s.Stack, separates), "-")
}

// addDefaults completes the parsed labels as the Docker provider would: it adds the servers, and a default service, router and rule if they are missing.
func (s Service) addDefaults(root *node) (errs []error) {
	// TCP and UDP get defaults only if the labels use them. HTTP also gets them if the labels use no protocol at all.
	var protocols []string
	for _, protocol := range []string{"tcp", "udp"} {
		if len(root.childrenAt(protocol, "routers"))+len(root.childrenAt(protocol, "services")) > 0 {
			protocols = append(protocols, protocol)
		}
	}
	if len(protocols) == 0 || len(root.childrenAt("http")) > 0 {
		protocols = append(protocols, "http")
	}

	for _, protocol := range protocols {
		services := root.ensureChild(protocol).ensureChild("services")
		if len(services.children) == 0 {
			services.ensureChild(s.defaultName())
		}
		names := slices.Sorted(maps.Keys(services.children))
		for _, name := range names {
			if err := s.addServer(protocol, services.children[name].ensureChild("loadBalancer")); err != nil {
				errs = append(errs, fmt.Errorf("traefik.%s.services.%s.loadbalancer.server.port %w", protocol, name, err))
			}
		}

		if protocol == "http" && len(root.childrenAt(protocol, "routers")) == 0 && len(names) == 1 {
			root.ensureChild(protocol).ensureChild("routers").ensureChild(s.defaultName())
		}
		routers := root.childrenAt(protocol, "routers")
		for _, name := range slices.Sorted(maps.Keys(routers)) {
			if err := s.completeRouter(protocol, routers[name], names); err != nil {
				errs = append(errs, fmt.Errorf("traefik.%s.routers.%s.%w", protocol, name, err))
			}
		}
	}
	return errs
}

// completeRouter gives a router its default rule and service. services holds the names of the Traefik services that the same labels define.
func (s Service) completeRouter(protocol string, router *node, services []string) error {
	if protocol == "tcp" && router.ensureChild("rule").value == "" {
		return errors.New("rule is missing. Add it")
	}
	if protocol == "http" && router.ensureChild("rule").value == "" {
		router.ensureChild("rule").value = "Host(`" + s.defaultName() + "`)"
	}

	service := router.ensureChild("service")
	if service.value == "" && len(services) > 1 {
		return fmt.Errorf("service is missing. Set it to one of %s", strings.Join(services, ", "))
	}
	service.value = cmp.Or(service.value, services[0])
	return nil
}

// addServer replaces a load balancer's "server" (the form in labels, with a port and a scheme) with "servers" (the form in files, a list of URLs or
// addresses). The caller prefixes an error with the name of the port label.
func (s Service) addServer(protocol string, balancer *node) error {
	server := balancer.ensureChild("server")
	delete(balancer.children, "server")
	balancer.children["servers"] = &node{schema: &option{}, children: map[string]*node{"[0]": server}}

	// take removes an option from server, and returns its value.
	take := func(name string) string {
		found := cmp.Or(server.children[name], &node{})
		delete(server.children, name)
		return found.value
	}
	port := take("port")
	scheme := take("scheme")
	if url := server.children["url"]; url != nil && url.value != "" {
		if port+scheme != "" {
			return errors.New("and scheme can't be set beside url. Remove them")
		}
		return nil
	}

	switch {
	case port != "":
	case s.Port == UnknownPort:
		return ErrUnknownPort
	case s.Port == 0:
		return errors.New("is missing, and the service exposes no port. Add it")
	default:
		port = strconv.Itoa(s.Port)
	}

	address := net.JoinHostPort(s.Host, port)
	if protocol == "http" {
		server.ensureChild("url").value = cmp.Or(scheme, "http") + "://" + address
		return nil
	}
	if server.children == nil {
		server.children = map[string]*node{}
	}
	server.children["address"] = &node{schema: &option{}, value: address}
	return nil
}
