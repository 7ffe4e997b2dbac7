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

// Service is a service of a stack.
type Service struct {
	Stack, Name string
	Host        string             // the name under which Traefik reaches it
	Port        int                // its lowest port; 0 for none, or UnknownPort
	Labels      map[string]*string // nil for a value that the stack withholds
}

// UnknownPort is the Port of a service whose image has yet to be read.
const UnknownPort = -1

// ErrUnknown means that the configuration depends on an UnknownPort.
var ErrUnknown = errors.New("the port is not known yet")

// enabled reports whether Traefik would route to the service.
func (s Service) enabled(byDefault bool) (bool, error) {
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
	return byDefault && slices.ContainsFunc(slices.Collect(maps.Keys(s.Labels)), mayBeOurs), nil
}

// defaultName returns the name that Docker's provider gives a router or a service if the labels have none.
func (s Service) defaultName() string {
	separates := func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsNumber(c) }
	return strings.Join(strings.FieldsFunc(s.Name+"_"+s.Stack, separates), "-")
}

// complete adds what Docker's provider would: servers, and default services, routers and rules.
func (s Service) complete(root *node) (errs []error) {
	var protocols []string
	for _, protocol := range []string{"tcp", "udp"} {
		if len(root.get(protocol, "routers"))+len(root.get(protocol, "services")) > 0 {
			protocols = append(protocols, protocol)
		}
	}
	if len(protocols) == 0 || len(root.get("http")) > 0 {
		protocols = append(protocols, "http")
	}
	for _, protocol := range protocols {
		services := root.child(protocol).child("services")
		if len(services.below) == 0 {
			services.child(s.defaultName())
		}
		names := slices.Sorted(maps.Keys(services.below))
		for _, name := range names {
			if err := s.addServer(protocol, services.below[name].child("loadBalancer")); err != nil {
				errs = append(errs, fmt.Errorf("traefik.%s.services.%s.loadbalancer.server.port %w", protocol, name, err))
			}
		}
		if protocol == "http" && len(root.get(protocol, "routers")) == 0 && len(names) == 1 {
			root.child(protocol).child("routers").child(s.defaultName())
		}
		routers := root.get(protocol, "routers")
		for _, name := range slices.Sorted(maps.Keys(routers)) {
			if err := s.completeRouter(protocol, routers[name], names); err != nil {
				errs = append(errs, fmt.Errorf("traefik.%s.routers.%s.%w", protocol, name, err))
			}
		}
	}
	return errs
}

func (s Service) completeRouter(protocol string, router *node, services []string) error {
	if protocol == "tcp" && router.child("rule").value == "" {
		return errors.New("rule is missing. Add it")
	}
	if protocol == "http" && router.child("rule").value == "" {
		router.child("rule").value = "Host(`" + s.defaultName() + "`)"
	}
	service := router.child("service")
	if service.value == "" && len(services) > 1 {
		return fmt.Errorf("service is missing. Set it to one of %s", strings.Join(services, ", "))
	}
	service.value = cmp.Or(service.value, services[0])
	return nil
}

// addServer turns the server of the labels into the list that a file has.
func (s Service) addServer(protocol string, balancer *node) error {
	server := balancer.child("server")
	delete(balancer.below, "server")
	balancer.below["servers"] = &node{option: &option{}, below: map[string]*node{"[0]": server}}
	take := func(name string) string {
		found := cmp.Or(server.below[name], &node{})
		delete(server.below, name)
		return found.value
	}
	port := take("port")
	scheme := take("scheme")
	if url := server.below["url"]; url != nil && url.value != "" {
		if port+scheme != "" {
			return errors.New("and scheme can't be set beside url. Remove them")
		}
		return nil
	}
	switch {
	case port != "":
	case s.Port == UnknownPort:
		return ErrUnknown
	case s.Port == 0:
		return errors.New("is missing, and the service exposes no port. Add it")
	default:
		port = strconv.Itoa(s.Port)
	}
	address := net.JoinHostPort(s.Host, port)
	if protocol == "http" {
		server.child("url").value = cmp.Or(scheme, "http") + "://" + address
		return nil
	}
	if server.below == nil {
		server.below = map[string]*node{}
	}
	server.below["address"] = &node{option: &option{}, value: address}
	return nil
}
