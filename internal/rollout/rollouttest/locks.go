package rollouttest

import (
	"context"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// NewLeases returns a lock client with its own connection to the simulated server, as a separate provider process would have.
func (s *Sim) NewLeases(holder string) *lease.Leases {
	client := s.Server.Client(s.T)
	return &lease.Leases{
		Profiles:      lease.ProfilesOf(client),
		CreateProject: client.CreateProject, Holder: holder,
	}
}

// Acquire takes the lock of the simulated App "web" for the apply with the ID run, and keeps renewing it in the background.
func Acquire(t *testing.T, l *lease.Leases, run string) *lease.Lease {
	t.Helper()
	held, err := l.Take(t.Context(), "", "web", run)
	must(t, err)
	held.Keep(t.Context(), func(error) {})
	return held
}

// skewedProfiles wraps the store for locks, which are Incus profiles, and shifts the server time that it reports.
type skewedProfiles struct {
	lease.Profiles
	offset time.Duration
}

// GetProfilesAt implements lease.Profiles.
func (a skewedProfiles) GetProfilesAt(ctx context.Context) ([]incus.Profile, time.Time, error) {
	all, now, err := a.Profiles.GetProfilesAt(ctx)
	return all, now.Add(a.offset), err
}

// NewLeasesAhead is like NewLeases, but simulates a cluster node whose clock is ahead of the other nodes by the given duration.
func (s *Sim) NewLeasesAhead(holder string, by time.Duration) *lease.Leases {
	l := s.NewLeases(holder)
	profiles := l.Profiles
	l.Profiles = func(project string) lease.Profiles { return skewedProfiles{profiles(project), by} }
	return l
}
