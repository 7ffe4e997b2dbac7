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

// This file guesses from a service's image and settings how it relates to services in other stacks: which hosts it connects to, and whether it is a
// reverse proxy for them. The page check, which probes a service with HTTP requests during an update, uses this to avoid blaming a proxy for the
// errors of its backends.

// IsDatabaseImage reports whether image is that of a well-known database, cache or queue.
func IsDatabaseImage(image string) bool { return databaseImage.MatchString(imageBaseName(image)) }

// tunnelImage matches the images that connect to a server elsewhere, and get requests for other services through that connection.
var tunnelImage = regexp.MustCompile(`^(cloudflared|newt|tailscale|netbird|zerotier|frpc?|ngrok|rathole|chisel|bore|zrok|autossh|playit-agent)$`)

// IsTunnelImage reports whether an image is that of a well-known tunnel.
func IsTunnelImage(image string) bool { return tunnelImage.MatchString(imageBaseName(image)) }

// imageBaseName returns the last element of an image name, without tag or digest.
func imageBaseName(image string) string {
	name, _, _ := strings.Cut(path.Base(image), "@")
	name, _, _ = strings.Cut(name, ":")
	return name
}

// Hosts returns the lower-case host names that appear in the service's environment and command. It skips mounted files, because the configuration of
// a proxy would name every service.
func (s Service) Hosts() map[string]bool {
	a := s.App
	a.Files = nil
	a.Volumes = nil
	return hostsIn(a)
}

var (
	// dedicatedProxies matches dedicated reverse proxies, which find their backends in container labels or in their own data.
	dedicatedProxies = regexp.MustCompile(`^(traefik|nginx-proxy(-manager)?|npmplus|swag|caddy-docker-proxy|zoraxy)$`)
	// webServers matches general web servers, which may be a proxy for other stacks or the front end of their own stack.
	webServers = regexp.MustCompile(`^(nginx(-unprivileged)?|openresty|caddy|haproxy|httpd|envoy)$`)
	portInText = regexp.MustCompile(`:(\d{2,5})\b`)
)

// Backends holds the evidence for deciding whether a service forwards requests to services in other stacks.
type Backends struct {
	isDedicatedProxy bool // the image matches dedicatedProxies
	isWebServer      bool // the image matches webServers
	usesOwnStack     bool // the service uses another service of its own stack, so it may be that stack's front end
	hasVolume        bool // the service mounts a volume

	hosts, ports map[string]bool // hosts and ports that appear in the service's environment, command and files
}

// Backends collects the evidence from the service's image and settings.
func (s Service) Backends() Backends {
	name := imageBaseName(s.App.Image)
	b := Backends{
		isDedicatedProxy: dedicatedProxies.MatchString(name), isWebServer: webServers.MatchString(name), hasVolume: len(s.App.Volumes) > 0,
		usesOwnStack: slices.ContainsFunc(s.Reaches, func(other string) bool { return other != s.Name }),
		hosts:        hostsIn(s.App), ports: map[string]bool{},
	}
	for _, text := range configTexts(s.App, maxConfigFileSize) {
		for _, match := range portInText.FindAllStringSubmatch(text, -1) {
			b.ports[match[1]] = true
		}
	}
	return b
}

// DefaultRole classifies the service without regard to other stacks, which may not have been deployed yet. From the strongest to the weakest, the
// roles are page.Relay (the service only forwards requests), page.Gateway (it may forward some), and page.NoProxy.
func (b Backends) DefaultRole() page.Proxy {
	if b.isDedicatedProxy {
		return page.Relay
	}
	if b.isWebServer && !b.usesOwnStack {
		return page.Gateway
	}
	return page.NoProxy
}

// RoleFor classifies the service as a proxy for one particular service of another stack. names are that backend's host names on the networks that the two
// share, and ports are its published ports. In doubt, RoleFor chooses the weaker role, because the page check tolerates more errors from a proxy.
func (b Backends) RoleFor(names []string, ports []app.Published) page.Proxy {
	hasName := slices.ContainsFunc(names, func(name string) bool { return b.hosts[strings.ToLower(name)] })
	hasPort := slices.ContainsFunc(ports, func(p app.Published) bool { return b.ports[strconv.Itoa(p.Listen)] })
	mentionsBackend := hasName || hasPort
	sharesNetwork := len(names) > 0
	isReachable := sharesNetwork || len(ports) > 0
	isStandaloneServer := b.isWebServer && !b.usesOwnStack
	isStandaloneStateless := !b.usesOwnStack && !b.hasVolume

	switch {
	case b.isDedicatedProxy && isReachable, isStandaloneServer && mentionsBackend: // it only forwards requests
		return page.Relay
	case b.isWebServer && mentionsBackend, isStandaloneServer && sharesNetwork, hasName && isStandaloneStateless: // it may forward some
		return page.Gateway
	}
	return page.NoProxy
}
