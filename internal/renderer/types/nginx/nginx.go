// Package nginx is the App type nginx: a web server or proxy with the user's configuration.
package nginx

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/nginxconf"
)

// Renderer implements the App type "nginx".
type Renderer struct{ renderer.NoopPromote }

var (
	_ renderer.Renderer  = Renderer{}
	_ renderer.Reloader  = Renderer{}
	_ renderer.Validator = Renderer{}
	_ renderer.Ports     = Renderer{}
)

// Type implements renderer.Renderer.
func (Renderer) Type() renderer.Type {
	return renderer.Type{
		Name: "nginx",
		Description: "The nginx web server. nginx reloads a changed configuration without a restart and without dropping requests.\n\n" +
			"An instance is healthy when nginx answers on `port` with any status below 500.",
		Image: "Use the official container image, such as `nginx:1.28.0`. " +
			"On a system image, [install nginx with cloud-init](images.md#system-images-with-cloud-init).",
		Class:     app.Stateless,
		Upstreams: []renderer.UpstreamSpec{{Description: "App to forward requests to. Write `server {upstreams.NAME:PORT};` in the nginx configuration. The provider expands it to one `server` directive per replica of that App, and reloads nginx when the replicas change."}},
		Params: []renderer.Param{
			{Name: "config", Kind: renderer.String, Check: notEmpty, Description: "Content of `/etc/nginx/nginx.conf`, without the `daemon` directive. " +
				"Conflicts with `sites`. Without either, nginx uses the image's configuration."},
			{Name: "sites", Kind: renderer.Texts, Check: checkSites, Description: "Parts of the `http` block, usually one `server { … }` each, keyed by site name. " +
				"The provider adds them to a minimal configuration, sorted by name. Conflicts with `config`."},
			{Name: "port", Kind: renderer.Port, Default: 80, Description: "Port for health checks. It must match the configuration."},
		},
	}
}

// Desired implements renderer.Renderer.
func (r Renderer) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	spec.Container = a.Container.Or(renderer.Container{StopSignal: nginxconf.StopSignal})
	if config, ours := configuration(a.Params); ours {
		// Switching between the image's nginx.conf and a custom one replaces the instance, because a reload can't restore the
		// image's file.
		spec.Config[configuredKey] = "params"
		if err := spec.AddInPlaceFiles(renderer.File{Path: nginxconf.Path, Content: a.Repeat(config, serverDirective)}); err != nil {
			return renderer.Spec{}, err
		}
	}
	return spec, nil
}

// configuredKey marks instances whose nginx.conf comes from the App's parameters.
const configuredKey = "user.nginx.configuration"

// configuration returns the content of nginx.conf. ours is false if the App uses the image's file.
func configuration(p renderer.Params) (text string, ours bool) {
	if p.Has("config") {
		return endLine(p.String("config")), true
	}
	if !p.Has("sites") {
		return "", false
	}
	var b strings.Builder
	sites := p.Texts("sites")
	for _, name := range slices.Sorted(maps.Keys(sites)) {
		fmt.Fprintf(&b, "\n# site %s\n%s", name, endLine(sites[name]))
	}
	return nginxconf.Frame(b.String()), true
}

// serverDirective matches a directive such as "server {upstreams.api:8080};".
var serverDirective = regexp.MustCompile(`\bserver\s+` + renderer.Placeholder.String() + `[^;{}]*;`)

func endLine(text string) string { return strings.TrimRight(text, "\n") + "\n" }

// Healthy implements renderer.Renderer.
func (Renderer) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	if err := a.HealthOr(defaultHealth(a)).Probe(ctx, look, t); err != nil {
		return nginxconf.Explain(ctx, look, t, err)
	}
	return nil
}

// defaultHealth accepts every status below 500, since a working server may return any of them for "/".
func defaultHealth(a renderer.App) renderer.Health {
	var statuses []int
	for status := 200; status < 500; status++ {
		statuses = append(statuses, status)
	}
	return renderer.Health{HTTP: &renderer.HTTPProbe{Port: a.Params.Int("port"), Path: "/", Status: statuses}}
}

// Reload implements renderer.Reloader.
func (Renderer) Reload(ctx context.Context, machine renderer.Machine, _ renderer.App, instance string, spec renderer.Spec) error {
	for _, f := range spec.InPlace.Files {
		if err := nginxconf.Daemon().Reload(ctx, machine, instance, f); err != nil {
			return err
		}
	}
	return nil
}

// Validate implements renderer.Validator.
func (Renderer) Validate(a renderer.App) error {
	if a.Params.Has("config") && a.Params.Has("sites") {
		return fmt.Errorf("config conflicts with sites: set only one of them")
	}
	config, _ := configuration(a.Params)
	if misplaced := renderer.Placeholder.FindString(a.Repeat(config, serverDirective)); misplaced != "" {
		return fmt.Errorf("%[1]s works only in a server directive, as in: upstream backend { server %[1]s; }", misplaced)
	}
	return a.CheckPlaceholders(config)
}

// Ports implements renderer.Ports.
func (Renderer) Ports(a renderer.App) []int { return []int{a.Params.Int("port")} }

// siteName matches valid site names. The provider writes them to nginx.conf as comments, so they can't contain line breaks.
var siteName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,99}$`)

func checkSites(v any) error {
	sites := v.(map[string]any)
	if len(sites) == 0 {
		return fmt.Errorf("is empty: add a site, or remove the parameter")
	}
	for _, name := range slices.Sorted(maps.Keys(sites)) {
		if !siteName.MatchString(name) {
			return fmt.Errorf("has a site named %q: names must begin with a letter or digit and consist of up to 100 letters, digits, dots, dashes and underscores", name)
		}
		if strings.TrimSpace(sites[name].(string)) == "" {
			return fmt.Errorf("has no content for the site %q", name)
		}
	}
	return nil
}

func notEmpty(v any) error {
	if strings.TrimSpace(v.(string)) == "" {
		return fmt.Errorf("is empty: remove it to use the image's configuration")
	}
	return nil
}
