package instance_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// stopping is a server that refuses to stop an instance. The instance stops by itself at a given time.
type stopping struct {
	instance.Incus
	at time.Time
}

func (stopping) UpdateInstanceState(context.Context, string, incus.InstanceStatePut) (incus.Operation, error) {
	return nil, errors.New("container is not running")
}

func (s stopping) GetInstance(context.Context, string) (*incus.Instance, string, error) {
	if time.Now().Before(s.at) {
		return &incus.Instance{Status: "Stopping"}, "", nil
	}
	return &incus.Instance{Status: incus.StatusStopped}, "", nil
}

func TestStopWaitsBrieflyForAStoppingInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for after, succeeds := range map[time.Duration]bool{time.Second: true, time.Minute: false} {
			c := instance.Client{Incus: stopping{at: time.Now().Add(after)}, Clock: retry.SystemClock{}}
			if err := c.Stop(t.Context(), "db", false); (err == nil) != succeeds {
				t.Errorf("the instance stops after %s: got the error %v", after, err)
			}
		}
	})
}

// refusing is a server that refuses to change an instance, which it restarts after each exit.
type refusing struct {
	instance.Incus
	with error
}

func (refusing) GetInstance(context.Context, string) (*incus.Instance, string, error) {
	return &incus.Instance{Status: incus.StatusRunning, ExpandedConfig: map[string]string{renderer.RestartKey: "true"}}, "", nil
}

func (r refusing) PatchInstance(context.Context, string, incus.InstancePatch, string) error {
	return r.with
}

func TestOnlyAnUnchangeableInstanceMayExitWithItsRestartsOn(t *testing.T) {
	for refusal, goesOn := range map[error]bool{
		incus.ErrRestricted: true, incus.ErrInvalid: true, incus.ErrForbidden: false, incus.ErrUnreachable: false,
	} {
		c := instance.Client{Incus: refusing{with: refusal}, Clock: retry.SystemClock{}}
		if err := c.ExpectExit(t.Context(), &inventory.Instance{}); (err == nil) != goesOn {
			t.Errorf("after %q: got the error %v", refusal, err)
		}
	}
}
