package rollouttest

import (
	"context"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// NewLeases returns a new client for locks, like that of a separate process.
func (s *Sim) NewLeases(holder string) *lease.Leases {
	client := s.Server.Client(s.T)
	return &lease.Leases{
		Profiles:      lease.ProfilesOf(client),
		CreateProject: client.CreateProject, Holder: holder,
	}
}

// Acquire takes the lock of the App web and keeps renewing it.
func Acquire(t *testing.T, l *lease.Leases, run string) *lease.Lease {
	t.Helper()
	held, err := l.Take(t.Context(), "", "web", run)
	must(t, err)
	held.Keep(t.Context(), func(error) {})
	return held
}

// ahead is a server whose clock is ahead of the other servers' clocks.
type ahead struct {
	lease.Profiles
	by time.Duration
}

func (a ahead) GetProfilesAt(ctx context.Context) ([]incus.Profile, time.Time, error) {
	all, now, err := a.Profiles.GetProfilesAt(ctx)
	return all, now.Add(a.by), err
}

// NewLeasesAhead returns a client for locks that uses a server whose clock is ahead.
func (s *Sim) NewLeasesAhead(holder string, by time.Duration) *lease.Leases {
	l := s.NewLeases(holder)
	profiles := l.Profiles
	l.Profiles = func(project string) lease.Profiles { return ahead{profiles(project), by} }
	return l
}
