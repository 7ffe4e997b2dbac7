package compose

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file warns about reverse proxy routes that network_mode: host breaks. In Docker, a container on the host's network can reach all other
// containers, and they can reach it. On Incus, such a service stays behind the firewall of its stack, so traffic between it and other stacks is
// blocked.

const noRouteTitle = "Routes will answer 502"

var (
	// labelProxyImage matches the reverse proxies that read their routes from container labels.
	labelProxyImage  = imagePattern(`traefik|caddy-docker-proxy`)
	traefikPortLabel = regexp.MustCompile(`(?i)^traefik\.\w+\.services\..*\.server\.port$`)
	traefikURLLabel  = regexp.MustCompile(`(?i)^traefik\.\w+\.services\..*\.server\.url$`)
)

// noteHostRoutes warns if a service with network_mode: host is a proxy that can't reach other stacks, or a backend that a proxy in another stack
// can't reach. The warning includes the configuration that fixes the problem.
func (c *converter) noteHostRoutes() {
	if c.config.NetworkMode != "host" {
		return
	}

	joinsSharedNetwork := slices.ContainsFunc(c.networksOf(c.config.Name), c.isSharedNetwork)
	switch {
	case joinsSharedNetwork: // it reaches other stacks through the networks of its stack's other services
	case labelProxyImage.MatchString(c.config.Image):
		c.notes.Add(app.Warning{Title: noRouteTitle, Kind: app.ShownOnce, About: []string{c.config.Name}, Text: "with network_mode: host, it reaches only " +
			"its own stack and published ports. For a stack named wiki, add this to its stack:\n" +
			`  contents = ["{services: {` + c.config.Name + `: {network_mode: !reset null, ports: ['80:80', '443:443'], networks: [default, wiki_default]}}, ` +
			`networks: {wiki_default: {external: true}}}"]`})
	case !c.hasProxyInStack():
		c.noteUnpublishedRoute()
	}
}

func (c *converter) hasProxyInStack() bool {
	for _, other := range c.project.Services {
		if labelProxyImage.MatchString(other.Image) {
			return true
		}
	}
	return false
}

// noteUnpublishedRoute warns if the service has Traefik labels, but doesn't publish the port of its route. The firewall only lets other stacks reach
// published ports.
func (c *converter) noteUnpublishedRoute() {
	labels := c.allLabels()
	hasRoute, port := false, 0 // port stays 0 if no label names it, and then any published port counts
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		hasRoute = hasRoute || strings.HasPrefix(name, "traefik.")
		if traefikURLLabel.MatchString(name) { // the route names its own target, which need not be a port of this service
			return
		}
		if traefikPortLabel.MatchString(name) {
			port, _ = strconv.Atoi(labels[name])
		}
	}

	isPublished := slices.ContainsFunc(c.App.Ports, func(p app.Published) bool {
		return !p.Address.IsLoopback() && (port == 0 || (p.Target <= port && port < p.Target+p.Count))
	})
	if !hasRoute || labels["traefik.enable"] == "false" || isPublished {
		return
	}

	written := "PORT"
	if port = cmp.Or(port, c.Exposed); port != 0 { // fall back to the lowest exposed port
		written = strconv.Itoa(port)
	}
	c.notes.Addf(noRouteTitle, "service %[1]s has network_mode: host, so a Traefik in another stack reaches only the ports that it publishes. "+
		"Add this to its stack:\n  contents = [\"services: {%[1]s: {ports: ['%[2]s:%[2]s']}}\"]", c.config.Name, written)
}
