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

// This file converts an App's health check into a launcher.Watch: the probes that a watcher process inside the instance keeps running after the apply
// has finished. The conversion runs the check against a fake prober that only records the probes.

var (
	// dockerTiming holds Docker's defaults for a HEALTHCHECK or a Compose healthcheck.
	dockerTiming = app.Timing{Interval: 30 * time.Second, Retries: 3}
	// defaultTiming applies to all other checks. It includes a start period, because these checks don't specify how long a start may take.
	defaultTiming = app.Timing{Interval: 10 * time.Second, Retries: 3, StartPeriod: time.Minute}
)

// WatchOf returns the probes and the timing for the watcher of the instance with the given configuration. The result has no probes if the check can't
// run inside the instance, or if the instance is a cluster member or a job that must exit.
// Fields that are not set in timing are taken from the image, or else from the defaults.
func WatchOf(ctx context.Context, kind renderer.Renderer, a renderer.App, config map[string]string, timing app.Timing, timeout time.Duration) launcher.Watch {
	if formsCluster(kind, a) || config[app.KeyExitPolicy] == app.MustEnd {
		return launcher.Watch{}
	}

	var recorded probeRecorder
	i := &inventory.Instance{Config: config}
	if Probe(ctx, &recorded, kind, a, i, timeout) != nil || len(recorded.probes) == 0 {
		return launcher.Watch{}
	}

	fromImage := storedImageCheck(kind, a, i) // the image's HEALTHCHECK, as recorded in config
	defaults := defaultTiming
	if len(fromImage.Command) > 0 || slices.ContainsFunc(recorded.probes, func(p launcher.Probe) bool { return p.Healthcheck }) {
		defaults = dockerTiming
	}
	timing = timing.Or(fromImage.Timing).Or(defaults)
	return launcher.Watch{
		Probes: recorded.probes, Timeout: recorded.timeout,
		Interval: timing.Interval, Retries: timing.Retries, StartPeriod: timing.StartPeriod, StartInterval: timing.StartInterval,
	}
}

// formsCluster reports whether the instances of an App form a cluster. For some App types, that depends on the number of replicas.
func formsCluster(kind renderer.Renderer, a renderer.App) bool {
	_, isClustered := kind.(renderer.Clustered)
	if classer, varies := kind.(renderer.Classer); varies && isClustered {
		return classer.Class(a).AllowsRolling() // such a type has rolling updates as a cluster, but not as a single instance
	}
	return isClustered
}

// probe runs one health check for the health gate of an apply, like Probe. The watcher runs the same check, so a command could run twice at the same
// time. To prevent that, it runs through the launcher (the provider's program in the instance), if the launcher can make the two take turns.
func (c *Checker) probe(ctx context.Context, s *Monitored, a renderer.App) error {
	settings, _ := launcher.Parse(s.Seen.Config[launcher.Key])
	check := cmp.Or(a.Health, storedImageCheck(c.Type, a, s.Seen).asHealth())
	isCommand := check != nil && check.Exec != nil
	if !settings.TakesTurns || !isCommand || formsCluster(c.Type, a) {
		return Probe(ctx, c.Prober, c.Type, a, s.Seen, c.Timeout)
	}

	// The schedule has the watcher's delays between two checks. s.longestWait limits how long the gate waits for its turn.
	schedule := WatchOf(ctx, c.Type, a, s.Seen.Config, c.Timing, c.Timeout).Schedule().CappedAt(s.longestWait)
	schedule.Timeout = checkTimeout(c.Type, a, s.Seen, c.Timeout)
	// Wrap the command in the launcher's subcommand, which gets the schedule as its first argument.
	target := s.Target()
	target.Process.Prefix = []string{launcher.Path, launcher.Check, schedule.Text()}

	ctx, stop := renderer.WithCheckTimeout(ctx, schedule.Longest())
	defer stop()
	return probeTarget(ctx, c.Prober, c.Type, a, s.Seen, target)
}

// probeRecorder is a renderer.Prober that records each probe instead of running it, and reports success. Probes that the watcher can't run fail with
// errUnsupportedProbe.
type probeRecorder struct {
	probes  []launcher.Probe
	timeout time.Duration
}

var errUnsupportedProbe = errors.New("the launcher has no such probe")

func (r *probeRecorder) add(ctx context.Context, p launcher.Probe) error {
	r.probes = append(r.probes, p)
	r.timeout = renderer.CheckTimeout(ctx)
	return nil
}

// HTTP implements renderer.Prober.
func (r *probeRecorder) HTTP(ctx context.Context, _ renderer.Target, p renderer.HTTPProbe) error {
	address, err := url.Parse("http://instance" + p.Path)
	if err != nil {
		return err
	}
	return r.add(ctx, launcher.Probe{Get: &launcher.HTTPGet{Port: p.Port, Target: address.RequestURI(), Host: p.Host, Status: p.Status, Loopback: p.Loopback}})
}

// TCP implements renderer.Prober.
func (r *probeRecorder) TCP(ctx context.Context, _ renderer.Target, p renderer.TCPProbe) error {
	return r.add(ctx, launcher.Probe{TCPPort: p.Port})
}

// Exec implements renderer.Prober.
func (r *probeRecorder) Exec(ctx context.Context, _ renderer.Target, p renderer.ExecProbe) error {
	// A command that may contain a secret must not be stored in a tag. The watcher takes it from launcher.Settings.Healthcheck instead.
	if mayHaveSecret := p.Shown != ""; mayHaveSecret { // only such a command has a substitute text for messages
		return r.add(ctx, launcher.Probe{Healthcheck: true})
	}
	return r.add(ctx, launcher.Probe{Command: p.Command})
}

// Dial implements renderer.Prober.
func (*probeRecorder) Dial(context.Context, renderer.Target, int) (net.Conn, error) {
	return nil, errUnsupportedProbe
}

// FileAge implements renderer.Prober.
func (*probeRecorder) FileAge(context.Context, string, string) (time.Duration, error) {
	return 0, errUnsupportedProbe
}

// ReadFiles implements renderer.Prober.
func (*probeRecorder) ReadFiles(context.Context, string, ...string) ([]byte, error) {
	return nil, errUnsupportedProbe
}
