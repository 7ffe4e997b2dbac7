package health

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file turns the check of the health gate into the one that an instance runs by itself.

var (
	// dockerTiming has the defaults of a healthcheck.
	dockerTiming = app.Timing{Interval: 30 * time.Second, Retries: 3}
	// ownTiming is for the other checks. Their authors have said nothing about the time for a start.
	ownTiming = app.Timing{Interval: 10 * time.Second, Retries: 3, StartPeriod: time.Minute}
)

// WatchOf returns the check of an instance with a configuration, and its timing. It has no probes if only the provider can run the check.
func WatchOf(ctx context.Context, kind renderer.Renderer, a renderer.App, config map[string]string, timing app.Timing, timeout time.Duration) launcher.Watch {
	if needsPeers(kind, a) || config[app.KeyEnds] == app.MustEnd {
		return launcher.Watch{}
	}

	var seen recorder
	i := &inventory.Instance{Config: config}
	if Probe(ctx, &seen, kind, a, i, timeout) != nil || len(seen.probes) == 0 {
		return launcher.Watch{}
	}

	ofImage := checkOfInstance(kind, a, i)
	standard := ownTiming
	if len(ofImage.Command) > 0 || slices.ContainsFunc(seen.probes, func(p launcher.Probe) bool { return p.Healthcheck }) {
		standard = dockerTiming
	}
	timing = timing.Or(ofImage.Timing).Or(standard)
	return launcher.Watch{
		Probes: seen.probes, Timeout: seen.timeout,
		Interval: timing.Interval, Retries: timing.Retries, StartPeriod: timing.StartPeriod, StartInterval: timing.StartInterval,
	}
}

// needsPeers reports whether the instances of an App form a cluster. Those of some types do so only if there are several.
func needsPeers(kind renderer.Renderer, a renderer.App) bool {
	_, isClustered := kind.(renderer.Clustered)
	if classer, varies := kind.(renderer.Classer); varies && isClustered {
		return classer.Class(a).Rolls()
	}
	return isClustered
}

// probe is Probe for the gate. It takes turns with the instance's watcher, if the check is a command.
func (c *Checker) probe(ctx context.Context, s *Monitored, a renderer.App) error {
	settings, _ := launcher.Parse(s.Seen.Config[launcher.Key])
	own := cmp.Or(a.Health, checkOfInstance(c.Type, a, s.Seen).health())
	if !settings.TakesTurns || own == nil || own.Exec == nil || needsPeers(c.Type, a) {
		return Probe(ctx, c.Look, c.Type, a, s.Seen, c.Timeout)
	}

	turns := WatchOf(ctx, c.Type, a, s.Seen.Config, c.Timing, c.Timeout).Schedule().Within(s.longestWait)
	turns.Timeout = timeoutOf(c.Type, a, s.Seen, c.Timeout)
	target := s.Target()
	target.Process.Prefix = []string{launcher.Path, launcher.Check, turns.Text()}

	ctx, stop := renderer.WithCheckTimeout(ctx, turns.Longest())
	defer stop()
	return probeTarget(ctx, c.Look, c.Type, a, s.Seen, target)
}

// recorder is a renderer.Prober that lets each probe pass, and notes it.
type recorder struct {
	probes  []launcher.Probe
	timeout time.Duration
}

var errNoProbe = errors.New("the launcher has no such probe")

func (r *recorder) add(ctx context.Context, p launcher.Probe) error {
	r.probes = append(r.probes, p)
	r.timeout = renderer.CheckTimeout(ctx)
	return nil
}

// HTTP implements renderer.Prober.
func (r *recorder) HTTP(ctx context.Context, _ renderer.Target, p renderer.HTTPProbe) error {
	address, err := url.Parse("http://instance" + p.Path)
	if err != nil {
		return err
	}
	return r.add(ctx, launcher.Probe{Get: &launcher.HTTPGet{Port: p.Port, Target: address.RequestURI(), Host: p.Host, Status: p.Status, Loopback: p.Loopback}})
}

// TCP implements renderer.Prober.
func (r *recorder) TCP(ctx context.Context, _ renderer.Target, p renderer.TCPProbe) error {
	return r.add(ctx, launcher.Probe{Listens: p.Port})
}

// Exec implements renderer.Prober.
func (r *recorder) Exec(ctx context.Context, _ renderer.Target, p renderer.ExecProbe) error {
	if mayHaveSecret := p.Shown != ""; mayHaveSecret {
		return r.add(ctx, launcher.Probe{Healthcheck: true})
	}
	return r.add(ctx, launcher.Probe{Command: p.Command})
}

// Dial implements renderer.Prober.
func (*recorder) Dial(context.Context, renderer.Target, int) (net.Conn, error) {
	return nil, errNoProbe
}

// FileAge implements renderer.Prober.
func (*recorder) FileAge(context.Context, string, string) (time.Duration, error) {
	return 0, errNoProbe
}

// ReadFiles implements renderer.Prober.
func (*recorder) ReadFiles(context.Context, string, ...string) ([]byte, error) {
	return nil, errNoProbe
}
