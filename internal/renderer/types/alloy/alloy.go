// Package alloy implements the "alloy" App type: Grafana Alloy, a telemetry collector.
package alloy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/daemon"
)

// Renderer implements the "alloy" App type.
type Renderer struct{ renderer.NoopPromote }

var (
	_ renderer.Renderer = Renderer{}
	_ renderer.Reloader = Renderer{}
	_ renderer.Ports    = Renderer{}
)

// Path is the path of Alloy's configuration, both in its packages and in its container image.
const Path = "/etc/alloy/config.alloy"

// Endpoints of Alloy's web server (https://grafana.com/docs/alloy/latest/reference/http/).
const (
	readyPath  = "/-/ready"
	reloadPath = "/-/reload"
)

// Type implements renderer.Renderer.
func (Renderer) Type() renderer.Type {
	return renderer.Type{
		Name: "alloy",
		Description: "Grafana Alloy, a collector of metrics, logs and traces. Alloy reloads a changed `config` without a restart. " +
			"During an update the old and the new instance run side by side for a moment.\n\n" +
			"An instance is healthy when `" + readyPath +
			"` returns status 200 on `port`, at the instance's address or at its loopback address.",
		Image: "Use the official container image, such as `grafana/alloy:v1.10.0`. A system image must start `alloy run " + Path + "`.",
		Class: app.LeaseGuarded,
		Params: []renderer.Param{
			{Name: "config", Kind: renderer.String, Required: true, Check: notEmpty, Description: "Content of `" + Path + "`."},
			{Name: "port", Kind: renderer.Port, Default: 12345, Description: "Port of Alloy's web server, used for health checks and reloads. " +
				"With a [system image](images.md), the provider does not configure this port, so set it to the port that Alloy uses."},
		},
	}
}

// Desired implements renderer.Renderer.
func (Renderer) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	spec.Container = a.Container.Or(renderer.Container{Command: []string{
		"/bin/alloy", "run", fmt.Sprintf("--server.http.listen-addr=0.0.0.0:%d", a.Params.Int("port")), "--storage.path=/var/lib/alloy/data", Path,
	}})
	config := strings.TrimRight(a.Params.String("config"), "\n") + "\n"
	if err := spec.AddInPlaceFiles(renderer.File{Path: Path, Content: config}); err != nil {
		return renderer.Spec{}, err
	}
	return spec, nil
}

// Healthy implements renderer.Renderer.
func (Renderer) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	if a.Health != nil {
		if err := a.Health.Probe(ctx, look, t); err != nil {
			return explain(ctx, look, t, err)
		}
		return nil
	}
	ready := renderer.HTTPProbe{Port: a.Params.Int("port"), Path: readyPath, Status: []int{http.StatusOK}}
	outside := look.HTTP(ctx, t, ready)
	if outside == nil {
		return nil
	}
	ready.Loopback = true
	if inside := look.HTTP(ctx, t, ready); inside != nil {
		return explain(ctx, look, t, fmt.Errorf("the health check failed at both addresses of Alloy.\nInstance address: %w\nLoopback address: %w", outside, inside))
	}
	return nil
}

// position matches the "file:line:column: " prefix of Alloy's syntax errors.
var position = regexp.MustCompile(regexp.QuoteMeta(Path) + `:\d+:\d+: `)

// explain adds Alloy's error to a failed health check if the configuration is invalid. The result then wraps ErrTerminal,
// because Alloy can't start.
func explain(ctx context.Context, look renderer.Prober, t renderer.Target, probed error) error {
	err := look.Exec(ctx, t, renderer.ExecProbe{Command: []string{"alloy", "fmt", Path}})
	switch {
	case errors.Is(err, incus.ErrCommandNotFound):
		return fmt.Errorf("%w. The provider could not check the configuration, because the image has no alloy command", probed)
	case err == nil || !position.MatchString(err.Error()):
		return probed
	}
	return renderer.InvalidConfiguration("Alloy", err, probed)
}

// Reload implements renderer.Reloader.
func (Renderer) Reload(ctx context.Context, machine renderer.Machine, a renderer.App, instance string, spec renderer.Spec) error {
	server := daemon.Web{Program: "alloy", Port: a.Params.Int("port"), Path: reloadPath}
	for _, f := range spec.InPlace.Files {
		if err := server.Reload(ctx, machine, instance, f); err != nil {
			return err
		}
	}
	return nil
}

// Ports implements renderer.Ports.
func (Renderer) Ports(a renderer.App) []int { return []int{a.Params.Int("port")} }

func notEmpty(v any) error {
	if strings.TrimSpace(v.(string)) == "" {
		return errors.New("is empty")
	}
	return nil
}
