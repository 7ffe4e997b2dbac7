package compose

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
)

// IsDatabaseImage reports whether an image has a well-known database, cache or queue.
func IsDatabaseImage(image string) bool { return databases.MatchString(nameOfImage(image)) }

func nameOfImage(image string) string {
	name, _, _ := strings.Cut(path.Base(image), "@")
	name, _, _ = strings.Cut(name, ":")
	return name
}

// Hosts returns, in lower case, the names that a service's variables and command use as hosts. The files of a proxy would name all services.
func (s Service) Hosts() map[string]bool {
	a := s.App
	a.Files = nil
	a.Volumes = nil
	return hostsIn(a)
}

var (
	// edgeProxies find their backends in labels or in their data.
	edgeProxies = regexp.MustCompile(`^(traefik|nginx-proxy(-manager)?|npmplus|swag|caddy-docker-proxy|zoraxy)$`)
	// webServers are proxies for other stacks, or the front of their own.
	webServers = regexp.MustCompile(`^(nginx(-unprivileged)?|openresty|caddy|haproxy|httpd|envoy)$`)
	portInText = regexp.MustCompile(`:(\d{2,5})\b`)
)

// Backends says to which services of other stacks a service may pass requests on.
type Backends struct {
	isEdge, isWebServer, isFront, hasData bool

	hosts, ports map[string]bool // that its variables, its command and its files name
}

// Backends reads the settings of the service.
func (s Service) Backends() Backends {
	name := nameOfImage(s.App.Image)
	b := Backends{
		isEdge: edgeProxies.MatchString(name), isWebServer: webServers.MatchString(name), hasData: len(s.App.Volumes) > 0,
		isFront: slices.ContainsFunc(s.Reaches, func(other string) bool { return other != s.Name }),
		hosts:   hostsIn(s.App), ports: map[string]bool{},
	}
	for _, text := range textsOf(s.App, largestConfiguration) {
		for _, match := range portInText.FindAllStringSubmatch(text, -1) {
			b.ports[match[1]] = true
		}
	}
	return b
}

// Alone returns what the service is, whichever stacks there are. They may come later.
func (b Backends) Alone() page.Proxy {
	if b.isEdge {
		return page.Relay
	}
	if b.isWebServer && !b.isFront {
		return page.Gateway
	}
	return page.NoProxy
}

// For returns what the service is for one of another stack. names are those on a network that the two share. It errs towards less, because it
// excuses errors.
func (b Backends) For(names []string, ports []app.Published) page.Proxy {
	hasName := slices.ContainsFunc(names, func(name string) bool { return b.hosts[strings.ToLower(name)] })
	hasPort := slices.ContainsFunc(ports, func(p app.Published) bool { return b.ports[strconv.Itoa(p.Listen)] })
	switch {
	case b.isEdge && len(names)+len(ports) > 0, b.isWebServer && !b.isFront && (hasName || hasPort):
		return page.Relay
	case b.isWebServer && (hasName || hasPort || (!b.isFront && len(names) > 0)), hasName && !b.isFront && !b.hasData:
		return page.Gateway
	}
	return page.NoProxy
}
