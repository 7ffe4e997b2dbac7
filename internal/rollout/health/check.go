package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// ErrTaken means that a concurrent apply has changed or replaced an instance that this apply created.
var ErrTaken = errors.New("another run is changing this App")

// ErrExited is in the error of a check if the main process has ended for good.
var ErrExited = errors.New("main process exited")

type exitError struct{ error }

func (exitError) Is(target error) bool { return target == ErrExited }

// Checker checks the instances of one App.
type Checker struct {
	Reader    inventory.Reader
	App       string
	Type      renderer.Renderer
	Prober    renderer.Prober
	Timeout   time.Duration // timeout of one health check
	Timing    app.Timing    // as the user has written it
	Listen    string        // listen address of the App's endpoint, if any; instances need an address in the same IP family
	Traffic   Traffic
	PageCheck PageSettings
	// MeasureWork returns the signs of work in the whole group. It is nil if the deadline is fixed.
	MeasureWork func(context.Context) verdict.Work

	Interval time.Duration // time between two checks of a healthy instance
	Log      func(ctx context.Context, message string, fields map[string]any)

	Instances Instances
	AgentWait time.Duration // how long to wait for the agent of a virtual machine without a health check
	// ReadFile returns a file's content or a directory's entries. If the path doesn't exist, both results are empty.
	ReadFile func(ctx context.Context, instance, path string) (string, []string, error)
}

// Monitored is the instance under a health check, and what has been observed about it.
type Monitored struct {
	Name          string
	App           renderer.App        // with this replica's overrides applied
	CreatedByRun  string              // ID of the run that created the instance; empty if it predates this apply
	Started       bool                // the instance is expected to be running
	IsReplicaDown bool                // the replica is down: check more often
	Seen          *inventory.Instance // latest state read from Incus; nil before the first read
	History       History
	// Previous is the App before an update. It is set for an old instance, which is healthy if it passes the old or the new check.
	Previous *renderer.App
	// NeedsAgent means that a virtual machine without a health check is healthy only if its agent responds.
	NeedsAgent bool
	// NeedsAddress means that an instance from before this apply is healthy only with an address. A new one always needs it.
	NeedsAddress bool
	// Agentless reports whether a virtual machine was accepted although its agent never responded.
	Agentless bool
	// GuessUntil is when Await stops asking for a guessed port that has never answered; zero for never.
	GuessUntil time.Time
	// GivenUpPort is that port, once Await has stopped asking.
	GivenUpPort int
	// StartupTimeout is how long Await lets the checks fail before the first one passes; 0 for until the deadline.
	StartupTimeout time.Duration
	// BaselinePages has the answers of the old version.
	BaselinePages page.Pages
	PageResults   PageResults
	// MayRestart means that the caller restarts the instance if AwaitPages fails, which therefore gives up early.
	MayRestart bool
	// Await calls OnPass or OnFail after each check. Both are optional.
	OnPass, OnFail func()

	answered     bool
	process      process
	stoppedSince time.Time
	silentBridge string // from which it had no answer when it last ran
	ended        bool   // the main process has ended as app.KeyExitPolicy allows
	setup        setup
	misses       int
	longestWait  time.Duration // for its turn with a command; 0 outside a gate
}

// Reset clears the observed state of an instance after it has been stopped.
func (s *Monitored) Reset() {
	s.Seen = nil
	s.Started = false
	s.answered = false
	s.setup = setup{}
	s.process = process{}
}

// Restarted forgets the process that has exited.
func (s *Monitored) Restarted() {
	s.Seen = nil
	s.stoppedSince = time.Time{}
	s.process = process{}
}

// Target returns the instance's name and addresses, for the health check of its App type.
func (s *Monitored) Target() renderer.Target {
	if s.Seen == nil {
		return renderer.Target{Instance: s.Name}
	}
	return TargetOf(s.Seen)
}

// TargetOf returns the name and addresses of i, or the zero Target if i is nil.
func TargetOf(i *inventory.Instance) renderer.Target {
	if i == nil {
		return renderer.Target{}
	}
	return renderer.Target{Instance: i.Name, Addresses: i.Addresses(), Process: renderer.ProcessOf(i.Config)}
}

// Refresh refreshes s.Seen from Incus. It returns an error if the instance is gone, has stopped unexpectedly, or belongs to another apply.
func (c *Checker) Refresh(ctx context.Context, s *Monitored) error {
	i, err := c.Reader.Instance(ctx, c.App, s.Name)
	switch {
	case err == nil && i == nil:
		return AsTerminal(fmt.Errorf("instance %s was deleted by another user or process", s.Name))
	case err != nil:
		return fmt.Errorf("could not read instance %s: %w", s.Name, err)
	case s.CreatedByRun != "" && i.Config[app.KeyRun] != s.CreatedByRun:
		return AsTerminal(fmt.Errorf("%w and has changed or replaced instance %s", ErrTaken, s.Name))
	}
	s.Seen = i
	now := c.Reader.Clock.Now()
	if i.Running() && s.process.firstSeen.IsZero() {
		s.process.firstSeen = now
	}
	if i.Running() || !s.Started {
		s.stoppedSince = time.Time{}
		return nil
	}
	if s.stoppedSince.IsZero() {
		s.stoppedSince = now
	}
	err = exitError{fmt.Errorf("the main process of %s exited", s.Name)}
	final := i.IsContainerImage() && i.Tags.Phase == app.Candidate && i.Status == incus.StatusStopped // nothing restarts it
	if i.Status != incus.StatusStopped {
		err = fmt.Errorf("instance %s is no longer running (status: %s)", s.Name, strings.ToLower(i.Status))
	}
	if final || now.Sub(s.stoppedSince) >= s.restartGrace() {
		err = AsTerminal(err)
	}
	return err
}

// restartGrace returns how long the instance may be stopped.
func (s *Monitored) restartGrace() time.Duration {
	if s.Seen.VM && s.CreatedByRun != "" && !s.answered {
		return retry.FirstBootGrace
	}
	return retry.RestartGrace
}

// Check runs one health check. It returns an error if the instance is unhealthy.
func (c *Checker) Check(ctx context.Context, s *Monitored) error {
	unhealthy := c.ownCheck(ctx, s)
	s.History.Add(c.Reader.Clock.Now(), unhealthy)
	return unhealthy
}

func (c *Checker) ownCheck(ctx context.Context, s *Monitored) error {
	decided, unhealthy := c.checkCompletion(ctx, s)
	if !decided {
		if unhealthy = c.running(ctx, s); unhealthy != nil {
			if decided, ending := c.checkCompletion(ctx, s); decided { // it has ended during the check
				unhealthy = ending
			}
		}
	}
	return unhealthy
}

// running checks an instance that should be running.
func (c *Checker) running(ctx context.Context, s *Monitored) error {
	unhealthy := c.check(ctx, s, s.App)
	if s.Previous != nil && (unhealthy != nil || hasNoCheck(c.Type, s.App, s.Seen)) {
		unhealthy = c.check(ctx, s, *s.Previous)
	}
	if !IsTerminal(unhealthy) {
		unhealthy = cmp.Or(c.checkNotRestarted(ctx, s, unhealthy == nil), unhealthy)
	}
	return unhealthy
}

func (c *Checker) check(ctx context.Context, s *Monitored, a renderer.App) error {
	if s.GivenUpPort != 0 {
		a = withoutCheck(a)
	}
	running, ok := c.Type.(renderer.Running)
	onlyRuns := ok && running.RunningIsHealthy(a)
	fresh := s.Seen == nil || s.Seen.IPv4 == "" || onlyRuns || hasNoCheck(c.Type, a, s.Seen)
	if fresh {
		if err := c.Refresh(ctx, s); err != nil {
			return err
		}
	}
	if err := c.checkAddress(ctx, s); err != nil {
		return err
	}
	unhealthy := errors.New("cloud-init is still running")
	if onlyRuns || !c.settingUp(ctx, s) {
		unhealthy = c.probe(ctx, s, a)
		s.setup.done = s.setup.done || (unhealthy == nil && !hasNoCheck(c.Type, a, s.Seen))
	}
	if unhealthy == nil && c.Listen != "" && s.Seen.AddressFor(c.Listen) == "" {
		unhealthy = fmt.Errorf("the instance needs an address of the same IP version as the endpoint %s, but has none yet", c.Listen)
	}
	if unhealthy == nil && takesCheckFromImage(c.Type, a) && s.CreatedByRun != "" && len(s.Seen.Addresses()) == 0 && c.Traffic.Proxied(ctx) {
		unhealthy = errors.New("other Apps need the address of the instance")
	}
	if unhealthy == nil && (onlyRuns || hasNoCheck(c.Type, a, s.Seen)) {
		unhealthy = cmp.Or(c.checkBooted(s), c.checkLauncherWaiting(ctx, s))
	}
	if unhealthy == nil {
		unhealthy = c.checkListenAddresses(ctx, s)
	}
	if unhealthy == nil || ctx.Err() != nil {
		return unhealthy
	}
	// The check may have failed because the instance has stopped or has a new address.
	if !fresh {
		if err := c.Refresh(ctx, s); err != nil {
			return err
		}
	}
	if len(s.Seen.Addresses()) == 0 {
		return fmt.Errorf("%w; %s", unhealthy, s.Seen.Describe())
	}
	return c.explainSetup(s, unhealthy)
}

// HasAddress returns an error if the instance has no address yet.
func (c *Checker) HasAddress(ctx context.Context, s *Monitored) error {
	if err := c.Refresh(ctx, s); err != nil {
		return err
	}
	if len(s.Seen.Addresses()) == 0 {
		return errors.New(s.Seen.Describe())
	}
	return nil
}

// allowedMisses is the number of failed checks that Confirm forgives in the life of a Monitored. A check may time out on a busy server.
const allowedMisses = 2

// Confirm is Check for an instance that has passed its gate. It repeats a failed check soon, unless the instance has missed too many.
func (c *Checker) Confirm(ctx context.Context, s *Monitored) error {
	for {
		err := c.Check(ctx, s)
		if err == nil || IsTerminal(err) || s.misses == allowedMisses || c.Reader.Clock.Sleep(ctx, retry.CheckInterval) != nil {
			return err
		}
		s.misses++
	}
}

// StaysHealthy verifies that an instance stays healthy for the given duration; see Confirm.
func (c *Checker) StaysHealthy(ctx context.Context, s *Monitored, healthy, interval time.Duration) error {
	clock := c.Reader.Clock
	end := clock.Now().Add(healthy)
	for now := clock.Now(); now.Before(end); now = clock.Now() {
		if err := clock.Sleep(ctx, min(interval, end.Sub(now))); err != nil {
			return err
		}
		if err := c.Confirm(ctx, s); err != nil {
			if cause := context.Cause(ctx); cause != nil {
				return cause
			}
			return err
		}
		if err := c.AwaitPages(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// HasRealCheck reports whether the check of an instance asks for more than that it runs.
func (c *Checker) HasRealCheck(s *Monitored) bool {
	return s.GivenUpPort == 0 && !hasNoCheck(c.Type, s.App, s.Seen)
}
