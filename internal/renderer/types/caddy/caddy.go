// Package caddy implements the "caddy" App type: a web server and proxy with automatic HTTPS.
package caddy

import (
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/daemon"
)

// Renderer implements the "caddy" App type.
type Renderer struct{ renderer.NoopPromote }

var (
	_ renderer.Renderer  = Renderer{}
	_ renderer.Reloader  = Renderer{}
	_ renderer.Validator = Renderer{}
	_ renderer.Ports     = Renderer{}
)

// Path is the path of Caddy's configuration, both in its packages and in its container image.
const Path = "/etc/caddy/Caddyfile"

// Type implements renderer.Renderer.
func (Renderer) Type() renderer.Type {
	return renderer.Type{
		Name: "caddy",
		Description: "The Caddy web server and proxy with automatic HTTPS. " +
			"Each entry of `sites` [gives an upstream a domain](domains.md).\n\n" +
			"Caddy reloads changes of `sites` and `config` without a restart, and finishes the requests that it has received.\n\n" +
			"An instance is healthy when `port` accepts connections.\n\n" +
			"Caddy stores its certificates in `/data` in the official image. To keep them through updates, mount a volume there. Replicas can share it.",
		Image: "Use the official container image, such as `caddy:2.10`. Other images must start Caddy with `caddy run --config " + Path + "`.",
		Class: app.Stateless,
		Upstreams: []renderer.UpstreamSpec{{Description: "App to forward requests to. Name it in `sites`, or write " +
			"`reverse_proxy {upstreams.NAME:PORT}` in `config`. The provider inserts the replicas' addresses and keeps them up to date."}},
		Params: []renderer.Param{
			{Name: "sites", Kind: renderer.Named, Fields: siteParams, Description: "Sites with HTTPS, keyed by domain. Needs Caddy 2.8 or later. " +
				"Set `sites`, `config` or both."},
			{Name: "config", Kind: renderer.String, Check: notEmpty, Description: "Content of the Caddyfile, to which the provider appends `sites`. " +
				"Reloads need Caddy's admin API at its default address, so don't change the option `admin`."},
			{Name: "port", Kind: renderer.Port, Default: 80, Description: "Port for health checks. It must match the Caddyfile."},
		},
	}
}

// backend matches an upstream placeholder with an optional scheme, such as "http://{upstreams.web:8080}".
var backend = regexp.MustCompile(`(\w+://)?` + renderer.Placeholder.String())

// Desired implements renderer.Renderer.
func (Renderer) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	config := a.Repeat(caddyfile(a), backend)
	if err := spec.AddInPlaceFiles(append(addressFiles(a), renderer.File{Path: Path, Content: config})...); err != nil {
		return renderer.Spec{}, err
	}
	return spec, nil
}

// Validate implements renderer.Validator.
func (Renderer) Validate(a renderer.App) error {
	if a.Known("params") && !a.Params.Has("config") && len(a.Params.Object("sites")) == 0 {
		return renderer.Problem{Path: "params.config", Summary: "Missing parameter", Detail: `"config" is required unless "sites" has an entry, ` +
			`such as { "docs.example.net" = { upstream = "docs", port = 8000 } }.`}
	}
	if err := checkSites(a); err != nil {
		return err
	}
	return a.CheckPlaceholders(a.Params.String("config"))
}

// Healthy implements renderer.Renderer.
func (Renderer) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	health := a.HealthOr(renderer.Health{TCP: &renderer.TCPProbe{Port: a.Params.Int("port")}})
	if err := health.Probe(ctx, look, t); err != nil {
		return explain(ctx, look, t, err)
	}
	return nil
}

// explain adds Caddy's error to a failed health check if the Caddyfile is invalid. It avoids "caddy validate", which
// would create root-owned log files that a non-root Caddy can't open.
func explain(ctx context.Context, look renderer.Prober, t renderer.Target, probed error) error {
	err := look.Exec(ctx, t, renderer.ExecProbe{Command: []string{"caddy", "adapt", "--config", Path, "--adapter", "caddyfile"}})
	switch {
	case errors.Is(err, incus.ErrCommandNotFound):
		return fmt.Errorf("%w. The provider could not check the configuration, because the image has no caddy command", probed)
	case err == nil || !strings.Contains(err.Error(), "Error: "):
		return probed
	}
	return renderer.InvalidConfiguration("Caddy", err, probed)
}

// Reload implements renderer.Reloader. It passes the new configuration to Caddy on standard input, and writes the file
// only after Caddy has loaded it. With --force, Caddy reloads even an unchanged configuration, to close idle
// connections to old replicas of upstreams. Caddy 2.6 may keep them all the same. Sites have no such connections.
func (Renderer) Reload(ctx context.Context, machine renderer.Machine, a renderer.App, instance string, spec renderer.Spec) error {
	// During a reload, Caddy opens new listeners and closes the old listeners. This resets the connections that Caddy has not
	// accepted yet. With tcp_migrate_req (Linux 5.14), the kernel passes these connections to the new listeners. In 60 reloads
	// of Caddy 2.6, 12 connections were reset without this setting, and none with it. Errors are ignored, because reloads also
	// work without the setting.
	_, _ = machine.Exec(ctx, instance, incus.ExecPost{Command: []string{"sh", "-c", "echo 1 >/proc/sys/net/ipv4/tcp_migrate_req"}})
	command := []string{"caddy", "reload", "--config", "-", "--adapter", "caddyfile"}
	if len(a.Params.Object("sites")) == 0 {
		command = append(command, "--force")
	}
	var configs []renderer.File // loaded last, because they refer to the other files
	for _, f := range spec.InPlace.Files {
		if f.Path == Path {
			configs = append(configs, f)
		} else if err := writeAddress(ctx, machine, instance, f); err != nil {
			return err
		}
	}
	for _, f := range configs {
		result, err := renderer.ExecRepeatable(ctx, func(ctx context.Context) (incus.ExecResult, error) {
			return machine.Exec(ctx, instance, incus.ExecPost{
				Command: command,
				Stdin:   strings.NewReader(f.Content),
				Cwd:     path.Dir(f.Path), // for relative imports
			})
		})
		if err != nil {
			return fmt.Errorf("could not reload caddy in %s: %w", instance, err)
		}
		if result.ExitCode != 0 {
			return fmt.Errorf("could not reload caddy in %s: %w: %s", instance, daemon.ErrRefused, message(string(result.Stderr)))
		}
		if err := machine.PushFile(context.WithoutCancel(ctx), instance, f); err != nil {
			return fmt.Errorf("%s uses the new configuration, but writing %s failed: %w", instance, f.Path, err)
		}
	}
	return nil
}

// message returns the error in Caddy's output, without the log lines before it. It replaces "-", Caddy's name for
// standard input, with the path of the Caddyfile.
func message(output string) string {
	if _, text, found := strings.Cut(output, "Error: "); found {
		output = strings.Replace(text, " -:", " "+Path+":", 1)
	}
	return strings.TrimSpace(output)
}

// Ports implements renderer.Ports.
func (Renderer) Ports(a renderer.App) []int { return []int{a.Params.Int("port")} }

func notEmpty(v any) error {
	if strings.TrimSpace(v.(string)) == "" {
		return errors.New("is empty")
	}
	return nil
}
