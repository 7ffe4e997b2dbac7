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

// Instances reads an instance without its runtime state, which is four times faster on Incus 6.0.4.
type Instances interface {
	GetInstance(ctx context.Context, name string) (*incus.Instance, string, error)
	GetInstanceExit(ctx context.Context, name string) (failure string, known bool, err error)
}

// process tracks one start of an instance.
type process struct {
	firstSeen time.Time     // when the instance was first seen running
	startup   time.Duration // from firstSeen to the first check that passed
	started   time.Time     // when Incus started the process that passed that check, by the server's clock; zero until then
}

// Startup returns how long the instance took to pass its first health check. It returns 0 if that includes an installation by cloud-init.
func (s *Monitored) Startup() time.Duration {
	if s.UsesCloudInit() {
		return 0
	}
	return s.process.startup
}

// Proven reports whether the latest process of an instance has passed a check that asks for more than that it runs.
func (c *Checker) Proven(s *Monitored) bool { return !s.process.started.IsZero() && c.Checked(s) }

// ErrRestarting means that the program of an instance keeps exiting.
var ErrRestarting = errors.New("its program has exited several times, and waits for its next start")

// launched returns ErrRestarting while the launcher delays a start. Incus shows such an instance as running.
func (c *Checker) launched(ctx context.Context, s *Monitored) error {
	settings, launches := launcher.Parse(s.Seen.Config[launcher.Key])
	startsAtOnce := s.Run != "" && !settings.Network.Special() && len(settings.Shares) == 0 // sameProcess notices the restarts of a new instance
	if !launches || startsAtOnce {
		return nil
	}
	switch text, _, _ := c.ReadFile(ctx, s.Name, launcher.Waiting); {
	case text == "":
		return nil
	case text == launcher.WaitsForNetwork:
		return errors.New("it waits for its network")
	case strings.HasPrefix(text, launcher.WaitsForShare), strings.HasPrefix(text, launcher.WaitsForDevice):
		return errors.New("it waits for its " + text)
	}
	return ErrRestarting
}

// IsRestartable reports whether the launcher wants Incus to restart it. It is false for an instance that has ended, which must stay stopped.
func (c *Checker) IsRestartable(ctx context.Context, s *Monitored) bool {
	const tries = 3 // the ports are closed meanwhile
	for try := 1; ; try++ {
		text, _, err := c.ReadFile(ctx, s.Name, launcher.Restartable)
		if !retry.Temporary(err) || try == tries || c.Reader.Clock.Sleep(ctx, retry.BusyDelay) != nil {
			return text != ""
		}
	}
}

var errRestarted = errors.New("was restarted after it had become healthy")

// HasExited reports whether an error of a check says that the main process has ended, whether or not the instance runs again.
func HasExited(err error) bool { return errors.Is(err, ErrExited) || errors.Is(err, errRestarted) }

// sameProcess returns an error if the instance was restarted since it first passed a check. Software that comes back between two checks
// would otherwise look healthy.
func (c *Checker) sameProcess(ctx context.Context, s *Monitored, passed bool) error {
	p := &s.process
	if !passed && p.started.IsZero() {
		return nil
	}
	raw, _, err := c.Instances.GetInstance(ctx, s.Name)
	if err != nil || (s.Run != "" && raw.Config[app.KeyRun] != s.Run) {
		return nil // the next check compares again, and See reports an instance that is gone or taken
	}
	switch {
	case p.started.IsZero():
		p.started = raw.LastUsedAt
		s.answered = true
		if !p.firstSeen.IsZero() {
			p.startup = c.Reader.Clock.Now().Sub(p.firstSeen)
		}
		return nil
	case p.started.Equal(raw.LastUsedAt):
		return nil
	}
	err = fmt.Errorf("instance %s %w: its main process exited, or it was rebooted", s.Name, errRestarted)
	if s.UsesCloudInit() { // cloud-init may reboot as its last step
		p.started = time.Time{}
		return err
	}
	return AsTerminal(err)
}

// StillRuns returns an error if an instance has stopped or restarted since it first passed a check.
func (c *Checker) StillRuns(ctx context.Context, s *Monitored) error {
	raw, _, err := c.Instances.GetInstance(ctx, s.Name)
	if err != nil || s.process.started.IsZero() || (raw.Running() && s.process.started.Equal(raw.LastUsedAt)) {
		return nil // a failed request proves nothing about an instance that has passed all its checks
	}
	if raw.Config[app.KeyEnds] != "" && c.exitStatus(ctx, s.Name) == nil {
		return nil
	}
	return fmt.Errorf("instance %s has stopped or restarted while other instances were updated", s.Name)
}

var errNoAgent = errors.New("the Incus agent in the virtual machine does not respond, so the image may not have booted. " +
	"If the image has no agent, set the argument health")

// booted returns an error while a virtual machine may not have booted. QEMU also runs if the image can't boot; only the agent proves that it
// did. Some images have no agent, so booted gives up after c.AgentWait, unless s.NeedsAgent is set.
func (c *Checker) booted(s *Monitored) error {
	switch i := s.Seen; {
	case !i.VM || i.Agent || s.Agentless || !s.process.started.IsZero():
		return nil
	case s.NeedsAgent || c.Reader.Clock.Now().Sub(s.process.firstSeen) < c.AgentWait:
		return errNoAgent
	}
	s.Agentless = true
	return nil
}
