// Package haproxy is the App type haproxy: a TCP and HTTP load balancer.
package haproxy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/daemon"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/keepalived"
)

// Renderer implements the App type "haproxy".
type Renderer struct{}

var (
	_ renderer.Renderer  = Renderer{}
	_ renderer.Reloader  = Renderer{}
	_ renderer.Validator = Renderer{}
	_ renderer.Ports     = Renderer{}
	_ renderer.Issuer    = Renderer{}
	_ renderer.Yielder   = Renderer{}
)

// Type implements renderer.Renderer.
func (Renderer) Type() renderer.Type {
	return renderer.Type{
		Name: "haproxy",
		Description: "The HAProxy load balancer. HAProxy reloads a changed configuration without a restart and without dropping requests. " +
			"If a reload fails to bind an address or port, HAProxy accepts no connections for about a second.\n\n" +
			"An instance is healthy when HAProxy accepts connections on the ports of all `bind` lines.",
		Image: "Use the official container image, such as `haproxy:3.0.11`. " +
			"A system image must start HAProxy in master-worker mode: `haproxy -W -db -f " + configPath + "`.",
		Class:     app.Stateless,
		Floats:    true,
		Upstreams: []renderer.UpstreamSpec{{Description: "App whose replicas receive the connections of a frontend. The provider reloads HAProxy when the replicas change."}},
		Params: []renderer.Param{
			{Name: "frontends", Kind: renderer.List, Fields: frontendParams, Description: "Ports to listen on, each with the App to forward its traffic to. The provider generates the configuration from them. Conflicts with `config`."},
			{Name: "config", Kind: renderer.String, Check: checkConfig, Description: "Content of `haproxy.cfg`. Conflicts with `frontends`. The default health check connects to the ports of all " +
				"`bind` lines, except for loopback addresses, sockets and UDP. Set `health` if a `bind` address exists only on some instances, because the default check fails on the others."},
			{Name: "stats_port", Kind: renderer.Port, Description: "Port of HAProxy's statistics page. Disabled by default."},
			{Name: "ipv6", Kind: renderer.Bool, Default: true, Description: "Whether `frontends` and `stats_port` also listen on IPv6. Set it to `false` if the server's kernel has IPv6 disabled."},
		},
	}
}

// Desired implements renderer.Renderer.
func (Renderer) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	spec.Container = a.Container.Or(renderer.Container{Command: []string{"haproxy", "-W", "-db", "-f", configPath}, StopSignal: "SIGUSR1"})
	if err := spec.AddInPlaceFiles(configFile(a)); err != nil {
		return renderer.Spec{}, err
	}
	if a.Floating != nil {
		if err := spec.AddFiles(keepalived.Files(*a.Floating, "haproxy")...); err != nil {
			return renderer.Spec{}, err
		}
	}
	return spec, nil
}

// Issue implements renderer.Issuer.
func (Renderer) Issue(a renderer.App, _ app.Identity, _ time.Time) ([]renderer.File, error) {
	if a.Floating == nil {
		return nil, nil
	}
	return []renderer.File{keepalived.Candidate(), keepalived.Measure(measureScript)}, nil
}

// Promote implements renderer.Renderer. Without a VRRP address there is nothing to do, since the candidate
// serves as soon as it is healthy.
func (Renderer) Promote(ctx context.Context, h renderer.Handover) error {
	if h.App.Floating == nil {
		return nil
	}
	return keepalived.Promote(ctx, h)
}

// Yield implements renderer.Yielder.
func (Renderer) Yield(ctx context.Context, machine renderer.Machine, a renderer.App, instance string) error {
	if a.Floating == nil {
		return nil
	}
	return keepalived.Yield(ctx, machine, *a.Floating, instance)
}

// configPath is where Debian's package expects the configuration. Container images are started with the same path.
const configPath = "/etc/haproxy/haproxy.cfg"

// Healthy implements renderer.Renderer.
func (Renderer) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	err := probe(ctx, look, a, t)
	if err == nil {
		return nil
	}
	return explain(ctx, look, t, configPath, err)
}

func probe(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	if a.Health != nil {
		return a.Health.Probe(ctx, look, t)
	}
	ports := bindPorts(configuration(a), a.Environment)
	if len(ports) == 0 {
		return renderer.Terminal(errors.New("the health check found no port to connect to: add a bind line with a port to config, or set health"))
	}
	for _, port := range ports {
		if err := look.TCP(ctx, t, renderer.TCPProbe{Port: port}); err != nil {
			return err
		}
	}
	return nil
}

// explain adds haproxy's error to a failed health check if haproxy rejects its configuration.
func explain(ctx context.Context, look renderer.Prober, t renderer.Target, path string, probed error) error {
	err := look.Exec(ctx, t, renderer.ExecProbe{Command: check(path)})
	switch {
	case err == nil:
		return probed
	case errors.Is(err, incus.ErrCommandNotFound):
		return fmt.Errorf("%w. The provider could not check the configuration, because the image has no haproxy command", probed)
	case !strings.Contains(err.Error(), "[ALERT]"):
		return probed
	case strings.Contains(err.Error(), "could not resolve address"):
		return fmt.Errorf("%w\nConfiguration check: %w", probed, err) // not permanent: the host name may resolve later
	}
	return renderer.InvalidConfiguration("haproxy", err, probed)
}

func check(path string) []string { return []string{"haproxy", "-c", "-f", path} }

// Reload implements renderer.Reloader.
func (Renderer) Reload(ctx context.Context, machine renderer.Machine, a renderer.App, instance string, spec renderer.Spec) error {
	// Since haproxy 3.1, a worker that can't bind a port takes 2 seconds to exit. To detect that, watch new workers for 15
	// checks (about 3 seconds).
	d := daemon.Daemon{Program: "haproxy", Check: check, Signal: "USR2", Failure: "[ALERT]", Settle: 15}
	for _, f := range spec.InPlace.Files {
		if err := d.Reload(ctx, machine, instance, f); err != nil {
			return err
		}
	}
	// After a reload, haproxy delays new connections to a PostgreSQL primary (see writeGuard). Wait until the delay is over,
	// because a second reload would make haproxy reject the waiting connections.
	select {
	case <-ctx.Done():
	case <-time.After(longestWait(a.Params)):
	}
	return nil
}

// Validate implements renderer.Validator.
func (Renderer) Validate(a renderer.App) error {
	if !a.Known("params") {
		return nil
	}
	if a.Params.Has("config") == a.Params.Has("frontends") {
		return errors.New("set either frontends or config")
	}
	if a.Params.Has("frontends") && len(a.Params.Objects("frontends")) == 0 {
		return errors.New("frontends is empty: add one, such as { name = \"web\", port = 80, upstream = \"web\" }")
	}
	if err := checkFrontends(a); err != nil {
		var p renderer.Problem
		if errors.As(err, &p) {
			return p
		}
		return renderer.Problem{Path: "params.frontends", Summary: "Invalid parameters", Detail: err.Error() + "."}
	}
	if !a.Known("environment") { // HAProxy's `bind` lines can refer to environment variables
		return nil
	}
	withoutStats := a
	withoutStats.Params = maps.Clone(a.Params)
	delete(withoutStats.Params, "stats_port")
	ports := bindPorts(configuration(withoutStats), a.Environment)
	if stats := a.Params.Int("stats_port"); stats != 0 && slices.Contains(ports, stats) {
		return fmt.Errorf("stats_port is %d, which the configuration already binds: use another port", stats)
	}
	if len(ports) == 0 && a.Health == nil && a.Known("health") {
		return errors.New(`config has no bind line with a port that other hosts can reach: add one, such as "bind *:80", or set health`)
	}
	return nil
}

// checkFrontends checks the frontends against each other and against the upstreams.
func checkFrontends(a renderer.App) error {
	names, ports, used := map[string]bool{}, map[int]string{}, map[string]bool{}
	for _, f := range a.Params.Objects("frontends") {
		name, upstream := f.String("name"), f.String("upstream")
		if names[name] {
			return fmt.Errorf("two frontends are named %q", name)
		}
		if other, taken := ports[f.Int("port")]; taken {
			return fmt.Errorf("frontends %q and %q both listen on port %d", other, name, f.Int("port"))
		}
		names[name], ports[f.Int("port")], used[upstream] = true, name, true
		if _, given := a.Upstreams[upstream]; !given && a.Known("upstreams") {
			return fmt.Errorf("frontend %q uses the upstream %q, which is not in upstreams (defined: %s)", name, upstream, listed(a.Upstreams))
		}
		if err := checkAsked(f); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(a.Upstreams)) {
		if !used[name] {
			return renderer.Problem{Path: "upstreams." + name, Summary: "Unused upstream", Detail: fmt.Sprintf("No frontend uses the upstream %q: remove it, or add a frontend with upstream = %q.", name, name)}
		}
	}
	return nil
}

func listed(upstreams map[string]renderer.Upstream) string {
	if len(upstreams) == 0 {
		return "none"
	}
	return strings.Join(slices.Sorted(maps.Keys(upstreams)), ", ")
}

// Ports implements renderer.Ports. It omits the statistics page, whose connections need no draining.
func (Renderer) Ports(a renderer.App) []int {
	a.Params = maps.Clone(a.Params)
	delete(a.Params, "stats_port")
	return bindPorts(configuration(a), a.Environment)
}

func checkConfig(v any) error {
	if strings.TrimSpace(v.(string)) == "" {
		return errors.New("is empty")
	}
	return nil
}
