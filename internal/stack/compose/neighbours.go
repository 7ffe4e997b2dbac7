package compose

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// IsDatabaseImage reports whether an image is that of a well-known database, cache or queue.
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
	anyName, anyPort bool
	hosts, ports     map[string]bool
}

// IsProxy reports whether the service has the image of a proxy, and is not the front of its own stack.
func (s Service) IsProxy() bool {
	name := nameOfImage(s.App.Image)
	isFront := slices.ContainsFunc(s.Reaches, func(other string) bool { return other != s.Name })
	return edgeProxies.MatchString(name) || (webServers.MatchString(name) && !isFront)
}

// Backends reads the variables, the command and the files of the service.
func (s Service) Backends() Backends {
	name := nameOfImage(s.App.Image)
	b := Backends{anyName: s.IsProxy(), anyPort: edgeProxies.MatchString(name), hosts: hostsIn(s.App), ports: map[string]bool{}}
	if !webServers.MatchString(name) {
		return b
	}

	for _, text := range textsOf(s.App, largestConfiguration) {
		for _, match := range portInText.FindAllStringSubmatch(text, -1) {
			b.ports[match[1]] = true
		}
	}
	return b
}

// Include reports whether a service is among the backends. names are those on a network that the two share.
func (b Backends) Include(names []string, ports []app.Published) bool {
	byName := func(name string) bool { return b.anyName || b.hosts[strings.ToLower(name)] }
	byPort := func(p app.Published) bool { return b.anyPort || b.ports[strconv.Itoa(p.Listen)] }
	return slices.ContainsFunc(names, byName) || slices.ContainsFunc(ports, byPort)
}
