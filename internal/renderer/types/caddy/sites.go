package caddy

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file generates the Caddyfile from the parameter `sites`, in which each site proxies a domain to an upstream App, and validates that parameter. The
// addresses of the upstream's replicas are kept in separate files; see addresses.go.

var siteParams = []renderer.Param{
	{Name: "upstream", Kind: renderer.String, Required: true, Description: "Key in `upstreams`."},
	{Name: "port", Kind: renderer.Port, Required: true, Description: "Port on which the upstream's instances serve HTTP. It doesn't have to be published."},
	{Name: "config", Kind: renderer.String, Description: "More directives for the site's block, such as `tls internal`."},
	{Name: "hold", Kind: renderer.Duration, Description: "How long a request [waits for the upstream](domains.md#hold-requests-during-an-update)."},
}

// proxyOptions are the options of reverse_proxy. They keep WebSockets open during a reload, and leave no idle connections that would delay draining an old
// instance of the upstream.
const proxyOptions = ` {
		stream_close_delay 24h
		transport http {
			keepalive off
		}
	}
`

// holdOptions make Caddy retry the connection for the duration of a site's `hold`. By default, Caddy would also repeat a GET request that the upstream has
// already received. The lb_retry_match prevents that, because it matches no request.
const holdOptions = ` {
		lb_try_duration %s
		lb_try_interval 100ms
		lb_retry_match {
			not path *
		}`

// unavailablePage is served if Caddy can't reach the upstream. It doesn't replace the upstream's own responses, which Caddy never treats as errors,
// whatever their status.
const unavailablePage = `	handle_errors {
		@unavailable expression {http.error.status_code} in [502, 503, 504]
		handle @unavailable {
			header Retry-After 10
			header Cache-Control no-store
			header Content-Type "text/html; charset=utf-8"
			respond "<!doctype html><meta http-equiv=refresh content=10><title>Back soon</title><h1>Back soon</h1><p>This page reloads by itself." 503
		}
	}
`

// caddyfile returns the Caddyfile, with placeholders for addresses. The parameter `config` comes first, because Caddy requires global options to be at the
// top, and so that the line numbers in Caddy's errors match the user's text.
func caddyfile(a renderer.App) string {
	var parts []string
	if a.Params.Has("config") {
		parts = append(parts, strings.TrimRight(a.Params.String("config"), "\n")+"\n")
	}
	sites := a.Params.Object("sites")
	for _, name := range slices.Sorted(maps.Keys(sites)) {
		parts = append(parts, siteBlock(a, name, sites.Object(name)))
	}
	return strings.Join(parts, "\n")
}

// siteBlock returns the Caddyfile block for one site.
func siteBlock(a renderer.App, name string, site renderer.Params) string {
	block := "https://" + name + " {\n" // without the scheme, the name "import" would be a keyword
	if more := strings.TrimSpace(site.String("config")); more != "" {
		block += "\t" + more + "\n"
	}

	// Each f is a file whose content is the address of one replica, and Caddy reads it through {file.PATH}. The address is repeated in a comment, so that
	// the Caddyfile counts as changed too: an upstream's rollout updates only the files that contain its addresses.
	var backends []string
	hold := site.Duration("hold") // how long a request waits while the upstream is down
	for n, f := range siteAddresses(a, site) {
		if hold > 0 { // Caddy rereads the file at each attempt. Without "tcp/", it would parse the start of the path as a network type.
			block += fmt.Sprintf("\t# %s\n", f.Content)
			backends = append(backends, fmt.Sprintf("tcp/{file.%s}", f.Path))
		} else {
			block += fmt.Sprintf("\tvars site_upstream%s {file.%s} # %s\n", replicaSuffix(n), f.Path, f.Content)
			backends = append(backends, fmt.Sprintf("{vars.site_upstream%s}", replicaSuffix(n)))
		}
	}

	options := proxyOptions
	if hold > 0 {
		options = fmt.Sprintf(holdOptions, hold) + strings.TrimPrefix(proxyOptions, " {")
	}
	return block + "\treverse_proxy " + strings.Join(backends, " ") + options + unavailablePage + "}\n"
}

// Sites implements renderer.Proxy. It returns the domains under which Caddy serves upstreamApp. For a wildcard domain, "www" stands in as a real host name.
func (Renderer) Sites(a renderer.App, upstreamApp string) (all []renderer.Site) {
	sites := a.Params.Object("sites")
	for _, name := range slices.Sorted(maps.Keys(sites)) {
		site := sites.Object(name)
		if a.Upstreams[site.String("upstream")].App == upstreamApp {
			all = append(all, renderer.Site{Host: strings.Replace(name, "*", "www", 1), Port: site.Int("port")})
		}
	}
	return all
}

// upstreamPlaceholder returns the placeholder that the provider expands to the address and port of a site's upstream.
func upstreamPlaceholder(site renderer.Params) string {
	return fmt.Sprintf("{upstreams.%s:%d}", site.String("upstream"), site.Int("port"))
}

// domainPattern matches a valid site name. It is strict because quoting can't make other text safe: Caddy expands {$VARIABLE} before it parses a Caddyfile.
var domainPattern = regexp.MustCompile(`^(\*\.)?` + labelPattern + `(\.` + labelPattern + `)*$`)

const (
	labelPattern    = `[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?`
	maxDomainLength = 253
)

// checkSites validates the parameter `sites`. It skips values that Terraform doesn't know yet.
func checkSites(a renderer.App) error {
	sites := a.Params.Object("sites")
	for _, name := range slices.Sorted(maps.Keys(sites)) {
		site, paramPath := sites.Object(name), fmt.Sprintf("params.sites[%q]", name)
		if len(name) > maxDomainLength || !domainPattern.MatchString(name) {
			return renderer.Problem{Path: paramPath, Summary: "Invalid parameter", Detail: fmt.Sprintf("%q is not a domain such as docs.example.net. "+
				"Use lower-case ASCII letters, digits, dashes and dots. For a scheme, a port or a path, write a site block in params.config.", name)}
		}

		upstream := site.String("upstream")
		_, isDeclared := a.Upstreams[upstream]
		if !isDeclared && site.Has("upstream") && a.Known("upstreams") {
			return renderer.Problem{Path: paramPath, Summary: "Unknown upstream", Detail: fmt.Sprintf("The site %s uses the upstream %q, "+
				"but upstreams has only the keys %q. Add it there.", name, upstream, slices.Sorted(maps.Keys(a.Upstreams)))}
		}

		if err := a.CheckPlaceholders(site.String("config")); err != nil {
			return fmt.Errorf("site %s: %w", name, err)
		}
	}
	return nil
}
