package compose

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
)

// This file configures the page check, which sends HTTP requests to a service during an update and compares the responses with those of the old
// version. The routes of reverse proxies reveal the Host header and the ports to use.

// These patterns extract the host or port of a route from "NAME=VALUE". They cover the labels of Traefik and caddy-docker-proxy, and the environment
// variables of nginx-proxy.
var (
	routeHost = regexp.MustCompile("(?i)^(?:traefik\\.http\\.routers\\.[^=]+\\.rule=.*?\\bHost\\(\\s*[`\"]|caddy(?:_\\d+)?=(?:https?://)?|VIRTUAL_HOST=)" +
		"([a-z0-9][a-z0-9.-]*)(?:[`\", :]|$)")
	routePort = regexp.MustCompile(`(?i)^(?:traefik\.http\.services\.[^=]+\.server\.port=|caddy[^=]*=\{\{\s*upstreams (?:https? )?|VIRTUAL_PORT=)(\d+)`)
)

// readPage enables the page check, except for databases, jobs and services whose health check is disabled. It also collects the host name and the
// ports from proxy routes and expose, which are tried in addition to the published ports and the image's ports.
func (c *converter) readPage() {
	hasNoPage := c.Database && !strings.Contains(c.App.Image, "/rabbitmq") // of the known databases, caches and queues, only RabbitMQ may serve pages
	isJob := c.Ends == app.MustEnd
	if !c.isCheckDisabled && !hasNoPage && !isJob {
		c.Page.Mode = page.Automatic
	}

	settings := c.allLabels()
	maps.Copy(settings, c.App.Environment)
	var ports []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		line := name + "=" + settings[name]
		if match := routeHost.FindStringSubmatch(line); match != nil {
			c.Page.Host = cmp.Or(c.Page.Host, match[1])
		}
		if match := routePort.FindStringSubmatch(line); match != nil {
			ports = append(ports, match[1])
		}
	}

	c.Page.Named = sockets.Ports{TCP: parsePorts("tcp", append(ports, c.config.Expose...)), UDP: parsePorts("udp", c.config.Expose)}
}

// parsePorts returns the ports for the given protocol from entries such as "80" and "53/udp". It skips ranges.
func parsePorts(protocol string, texts []string) (all []int) {
	for _, text := range texts {
		number, written, _ := strings.Cut(text, "/")
		if port, err := strconv.ParseUint(number, 10, 16); err == nil && port > 0 && cmp.Or(written, "tcp") == protocol {
			all = append(all, int(port))
		}
	}
	return all
}
