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

// These match "NAME=VALUE" in the labels of Traefik and caddy-docker-proxy, and in the variables of nginx-proxy.
var (
	namesHost = regexp.MustCompile("(?i)^(?:traefik\\.http\\.routers\\.[^=]+\\.rule=.*?\\bHost\\(\\s*[`\"]|caddy(?:_\\d+)?=(?:https?://)?|VIRTUAL_HOST=)" +
		"([a-z0-9][a-z0-9.-]*)(?:[`\", :]|$)")
	namesPort = regexp.MustCompile(`(?i)^(?:traefik\.http\.services\.[^=]+\.server\.port=|caddy[^=]*=\{\{\s*upstreams (?:https? )?|VIRTUAL_PORT=)(\d+)`)
)

// readPage sets where the service may have a page, besides the ports that it publishes and those of its image.
func (c *converter) readPage() {
	hasNoPage := c.Database && !strings.Contains(c.App.Image, "/rabbitmq") // on whichever port it listens
	if !c.unchecked && !hasNoPage && c.Ends != app.MustEnd {
		c.Page.Mode = page.Automatic
	}

	settings := c.writtenLabels()
	maps.Copy(settings, c.App.Environment)
	var ports []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		line := name + "=" + settings[name]
		if match := namesHost.FindStringSubmatch(line); match != nil {
			c.Page.Host = cmp.Or(c.Page.Host, match[1])
		}
		if match := namesPort.FindStringSubmatch(line); match != nil {
			ports = append(ports, match[1])
		}
	}

	c.Page.Named = sockets.Ports{TCP: portsOf("tcp", append(ports, c.config.Expose...)), UDP: portsOf("udp", c.config.Expose)}
}

// portsOf leaves out ranges.
func portsOf(protocol string, texts []string) (all []int) {
	for _, text := range texts {
		number, written, _ := strings.Cut(text, "/")
		if port, err := strconv.ParseUint(number, 10, 16); err == nil && port > 0 && cmp.Or(written, "tcp") == protocol {
			all = append(all, int(port))
		}
	}
	return all
}
