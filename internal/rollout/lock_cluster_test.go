package rollout_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// asleepProfiles gives one run access to the Incus profiles that store the locks. While asleep is true, reading a profile blocks,
// as if the run's computer slept.
type asleepProfiles struct {
	lease.Profiles
	asleep *atomic.Bool
}

func (p asleepProfiles) GetProfile(ctx context.Context, name string) (*incus.Profile, string, error) {
	for p.asleep.Load() {
		time.Sleep(time.Second)
	}
	return p.Profiles.GetProfile(ctx, name)
}

// dialing is the quorum type, but it changes the cluster through connections to its members, as the types etcd and postgres do.
type dialing struct {
	*rollouttest.Quorum
	dialed func(what string, err error) // is called after each request to a member
	before func(what, instance string)  // is called before each change of the cluster
}

func (d dialing) Promote(ctx context.Context, h renderer.Handover) error {
	d.before("promote", h.Green.Instance)
	c, err := h.Look.Dial(ctx, h.Green, 2379)
	if err == nil {
		_, err = c.Write([]byte("give " + h.Green.Instance + " its vote"))
		_ = c.Close()
	}
	d.dialed("promote "+h.Green.Instance, err)
	if err != nil {
		return err
	}
	return d.Quorum.Promote(ctx, h)
}

func (d dialing) Leave(ctx context.Context, c renderer.Cluster) error {
	d.before("leave", c.Self.Instance)
	conn, err := c.Prober.Dial(ctx, c.Self.Target, 2379)
	if err == nil {
		_, err = conn.Write([]byte("remove " + c.Self.Instance))
		_ = conn.Close()
	}
	d.dialed("leave "+c.Self.Instance, err)
	if err != nil {
		return err
	}
	return d.Quorum.Leave(ctx, c)
}

// reaching is a renderer.Prober that can connect to every instance.
type reaching struct{ *sim }

func (reaching) Dial(context.Context, renderer.Target, int) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		b := make([]byte, 100)
		for {
			if _, err := far.Read(b); err != nil {
				return
			}
		}
	}()
	return near, nil
}

// The run's computer sleeps during a promotion, or before an old member leaves. When it wakes up, another run has the lock. The
// first run must change neither the server nor the cluster.
func TestRunWithoutLockDoesNotChangeTheCluster(t *testing.T) {
	for _, at := range []string{"promote web-0-g1", "leave web-0-g0"} {
		t.Run(at, func(t *testing.T) {
			votingCluster(t, 3, func(t *testing.T, s *sim) {
				var asleep atomic.Bool
				var taken *lease.Lease
				d := dialing{Quorum: s.Quorum}
				d.before = func(what, instance string) {
					if what+" "+instance != at || taken != nil {
						return
					}
					asleep.Store(true)
					time.Sleep(3 * time.Minute)
					taken = rollouttest.Acquire(t, s.NewLeases("bob@laptop"), "2")
					asleep.Store(false)
				}
				d.dialed = func(what string, err error) {
					if taken != nil && err == nil {
						t.Errorf("request %q reached the cluster while another run had the lock", what)
					}
				}
				types, err := renderer.NewRegistry(rollouttest.FakeType{}, d)
				must(t, err)
				s.Types, s.Look = types, reaching{s}
				s.Leases = s.NewLeases("ann@desk")
				own := s.Leases.Profiles
				s.Leases.Profiles = func(project string) lease.Profiles { return asleepProfiles{own(project), &asleep} }
				_, err = s.Upgrade("1.1.0")
				if taken == nil {
					t.Fatalf("the upgrade ended with %v before the computer slept", err)
				}
				if !errors.Is(err, lease.ErrLost) {
					t.Errorf("the upgrade ended with %v, want an error about the lost lock", err)
				}
				_ = taken.Release(t.Context())
			})
		})
	}
}
