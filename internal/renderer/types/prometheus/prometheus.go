// Package prometheus is the App type prometheus: the monitoring server with its time series on a volume.
package prometheus

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/daemon"
)

// Renderer implements the App type "prometheus". Promote does nothing, because the old instance stops before the candidate
// starts.
type Renderer struct{ renderer.NoopPromote }

var (
	_ renderer.Renderer  = Renderer{}
	_ renderer.Reloader  = Renderer{}
	_ renderer.Validator = Renderer{}
	_ renderer.Ports     = Renderer{}
)

const (
	// Path is the path of Prometheus's configuration, both in Debian's package and in the container image.
	Path = "/etc/prometheus/prometheus.yml"
	// ArgumentsPath is the file from which Debian's service reads its command-line arguments, as $ARGS.
	ArgumentsPath = "/etc/default/prometheus"
	// program and user are the path and the UID:GID of Prometheus in the official container image.
	program = "/bin/prometheus"
	user    = "65534:65534"
	// Volume is the name of the volume for the time series.
	Volume = "data"
)

// readyPath is Prometheus's endpoint for health checks (https://prometheus.io/docs/prometheus/latest/management_api/).
const readyPath = "/-/ready"

// Type implements renderer.Renderer.
func (Renderer) Type() renderer.Type {
	return renderer.Type{
		Name: "prometheus", Versions: version.Prometheus,
		Description: "The Prometheus monitoring server. The App needs a volume named `" + Volume + "` for the time series, usually at `/prometheus`. " +
			"Prometheus reloads a changed `config` without a restart.\n\n" +
			"An instance is healthy when `" + readyPath + "` returns status 200 on `port`.",
		Image: "Use the official container image, such as `prom/prometheus:v3.5.0`. A reload needs a shell, which the tags with `-distroless` lack. " +
			"A system image must start Prometheus with the arguments in the variable `ARGS` " +
			"from `" + ArgumentsPath + "`, as Debian's package does. It must also make Prometheus's user the owner of the volume at boot, because new volumes belong to root.",
		Class: app.ExclusiveHolder, UnusedVolumes: []string{"/prometheus"},
		Params: []renderer.Param{
			{Name: "config", Kind: renderer.String, Check: notEmpty, Description: "Content of `" + Path + "`. By default Prometheus monitors only itself. " +
				"Use the App's `files` for rule files and other referenced files. Changing these files replaces the instance."},
			{Name: "retention", Kind: renderer.String, Default: "15d", Check: checkRetention, Description: "How long to keep time series, in Prometheus's format: `30d`, `1y`, `1d12h`."},
			{Name: "port", Kind: renderer.Port, Default: 9090, Description: "Port to listen on, at all addresses."},
			{Name: "args", Kind: renderer.List, Check: checkArgs, Description: "Additional command-line arguments, such as `--storage.tsdb.retention.size=8GB`. " +
				"If `--web.external-url` has a path, also add `--web.route-prefix=/`. Do not enable TLS, because health checks and reloads use plain HTTP."},
		},
	}
}

// Desired implements renderer.Renderer.
func (Renderer) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	spec.Container = a.Container.Or(renderer.Container{Command: append([]string{program}, arguments(a)...), User: user})
	if err := spec.AddFiles(renderer.File{Path: ArgumentsPath, Content: argumentsFile(arguments(a))}); err != nil {
		return renderer.Spec{}, err
	}
	if err := spec.AddInPlaceFiles(renderer.File{Path: Path, Content: configuration(a.Params)}); err != nil {
		return renderer.Spec{}, err
	}
	return spec, nil
}

// configuration returns the content of prometheus.yml.
func configuration(p renderer.Params) string {
	if p.Has("config") {
		return strings.TrimRight(p.String("config"), "\n") + "\n"
	}
	return fmt.Sprintf(`global:
  scrape_interval: 15s
scrape_configs:
  - job_name: prometheus
    static_configs:
      - targets: ["localhost:%d"]
`, p.Int("port"))
}

// Healthy implements renderer.Renderer.
func (Renderer) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	ready := renderer.Health{HTTP: &renderer.HTTPProbe{Port: a.Params.Int("port"), Path: readyPath, Status: []int{http.StatusOK}}}
	if err := a.HealthOr(ready).Probe(ctx, look, t); err != nil {
		return explain(ctx, look, t, err)
	}
	return nil
}

// explain runs promtool after a failed health check, and adds any configuration error to the result. A parse error in prometheus.yml
// is an ErrTerminal, because Prometheus can't start. Other errors may be harmless: promtool is stricter than Prometheus about
// referenced files.
func explain(ctx context.Context, look renderer.Prober, t renderer.Target, probed error) error {
	err := look.Exec(ctx, t, renderer.ExecProbe{Command: check(Path)})
	switch {
	case errors.Is(err, incus.ErrCommandNotFound):
		return fmt.Errorf("%w. The provider could not check the configuration, because the image has no promtool command", probed)
	case err == nil || !strings.Contains(err.Error(), "FAILED:"):
		return probed
	case !strings.Contains(err.Error(), "parsing YAML file "+Path):
		return fmt.Errorf("%w; promtool reports: %w", probed, err)
	}
	return renderer.InvalidConfiguration("Prometheus", err, probed)
}

func check(path string) []string { return []string{"promtool", "check", "config", path} }

// Reload implements renderer.Reloader. It uses a signal, because the flag that enables /-/reload would also let anyone stop Prometheus.
func (Renderer) Reload(ctx context.Context, machine renderer.Machine, a renderer.App, instance string, spec renderer.Spec) error {
	server := daemon.Web{Program: "prometheus", Port: a.Params.Int("port"), Metric: "prometheus_config_last_reload", Check: check}
	for _, f := range spec.InPlace.Files {
		if err := server.Reload(ctx, machine, instance, f); err != nil {
			return err
		}
	}
	return nil
}

// Validate implements renderer.Validator.
func (Renderer) Validate(a renderer.App) error {
	if !a.Known("volumes") {
		return nil
	}
	data, ok := a.Volume(Volume)
	if !ok {
		return renderer.Problem{Path: "volumes", Summary: "Missing volume", Detail: fmt.Sprintf("Prometheus needs a volume named %q for its time series: "+
			"add volumes = { %s = { path = \"/prometheus\", size = \"10GiB\" } }.", Volume, Volume)}
	}
	if !plain(data.Path) {
		return renderer.Problem{Path: "volumes", Summary: "Invalid volume path", Detail: fmt.Sprintf("The path %q of the volume %q becomes part of a command line: "+
			"remove spaces, quotes, backslashes and dollar signs.", data.Path, Volume)}
	}
	return data.OneWriter()
}

// Ports implements renderer.Ports.
func (Renderer) Ports(a renderer.App) []int { return []int{a.Params.Int("port")} }

func notEmpty(v any) error {
	if strings.TrimSpace(v.(string)) == "" {
		return errors.New("is empty: remove it to use the default configuration")
	}
	return nil
}
