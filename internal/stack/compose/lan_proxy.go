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

// In Docker, the server's network reaches each container, and each container reaches it. Here, a service with network_mode: host stays behind
// the firewall of its stack, so a proxy in another stack gets no answer from it, and the other way round.

const noRoute = "Routes will answer 502"

var (
	labelProxy = imagesNamed(`traefik|caddy-docker-proxy`)
	serverPort = regexp.MustCompile(`(?i)^traefik\.\w+\.services\..*\.server\.port$`)
	serverURL  = regexp.MustCompile(`(?i)^traefik\.\w+\.services\..*\.server\.url$`)
)

// noteHostRoutes prints the line that connects a service with network_mode: host to a proxy, or such a proxy to its services.
func (c *converter) noteHostRoutes() {
	if c.config.NetworkMode != "host" {
		return
	}

	hasNeighbourNetworks := slices.ContainsFunc(c.networksOf(c.config.Name), c.shared)
	switch {
	case hasNeighbourNetworks: // it joins the shared networks of the other services
	case labelProxy.MatchString(c.config.Image):
		c.notes.Add(app.Warning{Title: noRoute, Kind: app.Once, About: []string{c.config.Name}, Text: "with network_mode: host, it reaches only " +
			"its own stack and published ports. For a stack named wiki, add this to its stack:\n" +
			`  contents = ["{services: {` + c.config.Name + `: {network_mode: !reset null, ports: ['80:80', '443:443'], networks: [default, wiki_default]}}, ` +
			`networks: {wiki_default: {external: true}}}"]`})
	case !c.hasProxyInStack():
		c.noteUnpublishedRoute()
	}
}

func (c *converter) hasProxyInStack() bool {
	for _, other := range c.project.Services {
		if labelProxy.MatchString(other.Image) {
			return true
		}
	}
	return false
}

// noteUnpublishedRoute is for a service with labels of Traefik. The firewall admits other stacks to a port that is published.
func (c *converter) noteUnpublishedRoute() {
	labels := c.writtenLabels()
	hasRoute, port := false, 0
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		hasRoute = hasRoute || strings.HasPrefix(name, "traefik.")
		if serverURL.MatchString(name) {
			return
		}
		if serverPort.MatchString(name) {
			port, _ = strconv.Atoi(labels[name])
		}
	}

	isOpen := slices.ContainsFunc(c.App.Ports, func(p app.Published) bool {
		return !p.Address.IsLoopback() && (port == 0 || (p.Target <= port && port < p.Target+p.Count))
	})
	if !hasRoute || labels["traefik.enable"] == "false" || isOpen {
		return
	}

	written := "PORT"
	if port = cmp.Or(port, c.Exposed); port != 0 {
		written = strconv.Itoa(port)
	}
	c.notes.Addf(noRoute, "service %[1]s has network_mode: host, so a Traefik in another stack reaches only the ports that it publishes. "+
		"Add this to its stack:\n  contents = [\"services: {%[1]s: {ports: ['%[2]s:%[2]s']}}\"]", c.config.Name, written)
}
