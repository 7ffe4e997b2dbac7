package caddy

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

var siteParams = []renderer.Param{
	{Name: "upstream", Kind: renderer.String, Required: true, Description: "Key in `upstreams`."},
	{Name: "port", Kind: renderer.Port, Required: true, Description: "Port on which the upstream's instances serve HTTP. It doesn't have to be published."},
	{Name: "config", Kind: renderer.String, Description: "More directives for the site's block, such as `tls internal`."},
	{Name: "hold", Kind: renderer.Duration, Description: "How long a request [waits for the upstream](domains.md#hold-requests-during-an-update)."},
}

// proxyOptions keep WebSockets open through a reload, and leave no idle connection that would delay the drain of an old instance.
const proxyOptions = ` {
		stream_close_delay 24h
		transport http {
			keepalive off
		}
	}
`

// holdOptions make Caddy try to connect until a time is over. It would also repeat a GET that the upstream has received, unless a matcher for
// such requests is given. This one matches none.
const holdOptions = ` {
		lb_try_duration %s
		lb_try_interval 100ms
		lb_retry_match {
			not path *
		}`

// unavailable answers if Caddy can't reach the upstream. The upstream's own responses are not errors for Caddy, whatever their status.
const unavailable = `	handle_errors {
		@unavailable expression {http.error.status_code} in [502, 503, 504]
		handle @unavailable {
			header Retry-After 10
			header Cache-Control no-store
			header Content-Type "text/html; charset=utf-8"
			respond "<!doctype html><meta http-equiv=refresh content=10><title>Back soon</title><h1>Back soon</h1><p>This page reloads by itself." 503
		}
	}
`

// caddyfile returns the configuration, with placeholders for addresses. The parameter config comes first: Caddy requires that of global
// options, and the line numbers in its errors stay right.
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

func siteBlock(a renderer.App, name string, site renderer.Params) string {
	block := "https://" + name + " {\n" // without the scheme, the name "import" would be a keyword
	if more := strings.TrimSpace(site.String("config")); more != "" {
		block += "\t" + more + "\n"
	}

	// The address from a file is also in a comment, because the rollout of an upstream only updates files that contain it.
	var to []string
	hold := site.Duration("hold")
	for n, f := range siteAddresses(a, site) {
		if hold > 0 { // Caddy reads the file at each try. Without "tcp/", it would take the start of the path for a network.
			block += fmt.Sprintf("\t# %s\n", f.Content)
			to = append(to, fmt.Sprintf("tcp/{file.%s}", f.Path))
		} else {
			block += fmt.Sprintf("\tvars site_upstream%s {file.%s} # %s\n", suffix(n), f.Path, f.Content)
			to = append(to, fmt.Sprintf("{vars.site_upstream%s}", suffix(n)))
		}
	}

	options := proxyOptions
	if hold > 0 {
		options = fmt.Sprintf(holdOptions, hold) + strings.TrimPrefix(proxyOptions, " {")
	}
	return block + "\treverse_proxy " + strings.Join(to, " ") + options + unavailable + "}\n"
}

// Sites implements renderer.Proxy.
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

func placeholder(site renderer.Params) string {
	return fmt.Sprintf("{upstreams.%s:%d}", site.String("upstream"), site.Int("port"))
}

// domain is strict, because quotes don't help: Caddy replaces {$VARIABLE} before it parses a Caddyfile.
var domain = regexp.MustCompile(`^(\*\.)?` + label + `(\.` + label + `)*$`)

const (
	label     = `[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?`
	maxDomain = 253
)

// checkSites skips the fields that Terraform doesn't know yet.
func checkSites(a renderer.App) error {
	sites := a.Params.Object("sites")
	for _, name := range slices.Sorted(maps.Keys(sites)) {
		site, at := sites.Object(name), fmt.Sprintf("params.sites[%q]", name)
		if len(name) > maxDomain || !domain.MatchString(name) {
			return renderer.Problem{Path: at, Summary: "Invalid parameter", Detail: fmt.Sprintf("%q is not a domain such as docs.example.net. "+
				"Use lower-case ASCII letters, digits, dashes and dots. For a scheme, a port or a path, write a site block in params.config.", name)}
		}
		upstream := site.String("upstream")
		if _, given := a.Upstreams[upstream]; !given && site.Has("upstream") && a.Known("upstreams") {
			return renderer.Problem{Path: at, Summary: "Unknown upstream", Detail: fmt.Sprintf("The site %s uses the upstream %q, "+
				"but upstreams has only the keys %q. Add it there.", name, upstream, slices.Sorted(maps.Keys(a.Upstreams)))}
		}
		if err := a.CheckPlaceholders(site.String("config")); err != nil {
			return fmt.Errorf("site %s: %w", name, err)
		}
	}
	return nil
}
