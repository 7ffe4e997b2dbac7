package health

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file tracks the main process of an instance across health checks. It detects failures that a single check can miss: a restart between two checks,
// a program that has not been started yet, and a virtual machine that has not booted.
//
// Incus sets an instance's LastUsedAt at every start, so a change of that time reveals a restart. Monitored.CreatedByRun is the ID of this apply if it has
// created the instance, and is empty for an older instance.

// Instances is the part of Incus's API that this file uses. GetInstance omits the runtime state, which makes it four times faster on Incus 6.0.4.
type Instances interface {
	GetInstance(ctx context.Context, name string) (*incus.Instance, string, error)
	GetInstanceExit(ctx context.Context, name string) (failure string, known bool, err error)
}

// process tracks one start of an instance.
type process struct {
	firstSeen    time.Time     // when the instance was first seen running
	startup      time.Duration // from firstSeen to the first check that passed
	healthyStart time.Time     // when Incus started the process that passed that check, by the server's clock; zero until then

	hasNameServer bool // the name server has answered the launcher; see lacksNameServer
}

// Startup returns how long the instance took to pass its first health check. It returns 0 if that includes an installation by cloud-init.
func (s *Monitored) Startup() time.Duration {
	if s.UsesCloudInit() {
		return 0
	}
	return s.process.startup
}

// HasPassedCheck reports whether the latest process of an instance has passed a real health check, as opposed to merely running.
func (c *Checker) HasPassedCheck(s *Monitored) bool {
	return !s.process.healthyStart.IsZero() && c.HasRealCheck(s)
}

// ErrRestarting means that the program of an instance keeps exiting.
var ErrRestarting = errors.New("its program has exited several times, and waits for its next start")

// checkLauncherWaiting returns an error while the launcher, the provider's program that starts the software in a container, is delaying the start. Incus
// shows such an instance as running. The error is ErrRestarting for the backoff after repeated exits, and otherwise names the network, share or device
// that the launcher is waiting for.
func (c *Checker) checkLauncherWaiting(ctx context.Context, s *Monitored) error {
	settings, hasLauncher := launcher.Parse(s.Seen.Config[launcher.Key])

	// A new instance without special networks or shares is not checked here, because checkNotRestarted detects its restarts.
	startsAtOnce := s.CreatedByRun != "" && !settings.Network.NeedsSetup() && len(settings.Shares) == 0
	if !hasLauncher || startsAtOnce {
		return nil
	}

	// While it waits, the launcher writes the reason into this file. A file that can't be read counts as no reason.
	switch text, _, _ := c.ReadFile(ctx, s.Name, launcher.WaitingFile); {
	case text == "":
		return nil
	case text == launcher.WaitsForNetwork:
		return errors.New("it waits for its network")
	case strings.HasPrefix(text, launcher.WaitsForShare), strings.HasPrefix(text, launcher.WaitsForDevice):
		return errors.New("it waits for its " + text)
	}
	return ErrRestarting
}

// IsRestartable reports whether the launcher has marked the instance as one that Incus should restart. It returns false for an instance whose program
// has completed, which must stay stopped.
func (c *Checker) IsRestartable(ctx context.Context, s *Monitored) bool {
	const tries = 3 // only a few, because the instance's ports are closed in the meantime
	for try := 1; ; try++ {
		text, _, err := c.ReadFile(ctx, s.Name, launcher.RestartableFile)
		if !retry.Temporary(err) || try == tries || c.Reader.Clock.Sleep(ctx, retry.BusyDelay) != nil {
			return text != ""
		}
	}
}

var errRestarted = errors.New("was restarted after it had become healthy")

// HasExited reports whether the error of a check means that the main process has exited, even if the instance is running again.
func HasExited(err error) bool { return errors.Is(err, ErrExited) || errors.Is(err, errRestarted) }

// checkNotRestarted returns an error if the instance was restarted after it first passed a check. Without it, software that crashes and comes back
// between two checks would look healthy. passed is the result of the current check; the first pass records the start time for later comparisons.
func (c *Checker) checkNotRestarted(ctx context.Context, s *Monitored, passed bool) error {
	p := &s.process
	if !passed && p.healthyStart.IsZero() {
		return nil
	}
	raw, _, err := c.Instances.GetInstance(ctx, s.Name)
	if err != nil || (s.CreatedByRun != "" && raw.Config[app.KeyRun] != s.CreatedByRun) {
		return nil // the next check compares again, and Refresh reports an instance that was deleted or replaced by another apply
	}
	switch {
	case p.healthyStart.IsZero(): // the first check that passes
		p.healthyStart = raw.LastUsedAt
		s.answered = true // records that the instance has ever passed a check; unlike p, it outlasts a restart
		if !p.firstSeen.IsZero() {
			p.startup = c.Reader.Clock.Now().Sub(p.firstSeen)
		}
		return nil
	case p.healthyStart.Equal(raw.LastUsedAt):
		return nil
	}

	err = fmt.Errorf("instance %s %w: its main process exited, or it was rebooted", s.Name, errRestarted)
	if s.UsesCloudInit() { // cloud-init may reboot as its last step
		p.healthyStart = time.Time{}
		return err
	}
	return AsTerminal(err) // further checks can't make up for this failure
}

// StillRuns returns an error if an instance has stopped or restarted since it first passed a check.
func (c *Checker) StillRuns(ctx context.Context, s *Monitored) error {
	raw, _, err := c.Instances.GetInstance(ctx, s.Name)
	if err != nil || s.process.healthyStart.IsZero() || (raw.Running() && s.process.healthyStart.Equal(raw.LastUsedAt)) {
		return nil // a failed request proves nothing about an instance that has passed all its checks
	}
	// A service that is allowed to end, such as a one-time service, has not failed if its exit status is 0.
	if mayExit := raw.Config[app.KeyExitPolicy] != ""; mayExit && c.checkExitStatus(ctx, s.Name) == nil {
		return nil
	}
	return fmt.Errorf("instance %s has stopped or restarted while other instances were updated", s.Name)
}

var errNoAgent = errors.New("the Incus agent in the virtual machine does not respond, so the image may not have booted. " +
	"If the image has no agent, set the argument health")

// checkBooted returns an error while a virtual machine may not have booted. QEMU runs even if the image can't boot, so only a response from the Incus
// agent proves a successful boot. Some images have no agent, so after c.AgentWait the machine is accepted anyway, unless s.NeedsAgent is set.
func (c *Checker) checkBooted(s *Monitored) error {
	switch i := s.Seen; {
	case !i.VM || i.Agent || s.Agentless || !s.process.healthyStart.IsZero():
		// It is a container, its agent responds, or it has already been accepted.
		return nil
	case s.NeedsAgent || c.Reader.Clock.Now().Sub(s.process.firstSeen) < c.AgentWait:
		return errNoAgent
	}
	s.Agentless = true
	return nil
}
