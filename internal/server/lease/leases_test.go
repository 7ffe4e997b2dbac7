package lease_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

func TestErrorOfSecondRunNamesTheLockHolder(t *testing.T) {
	rollouttest.Bubble(t, 2, func(t *testing.T, s *rollouttest.Sim) {
		first := rollouttest.Acquire(t, s.NewLeases("ann@desk"), "1")
		time.Sleep(3 * time.Minute) // the lock is renewed
		_, err := s.NewLeases("bob@laptop").Take(t.Context(), "", "web", "2")
		if !errors.Is(err, lease.ErrHeld) {
			t.Fatalf("the second run ended with %v, want an error that the App is locked", err)
		}
		for _, want := range []string{"ann@desk, run 1 has had the lock", "(3m ago)", "it expires at "} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("the error does not contain %q: %v", want, err)
			}
		}
		must(t, first.Release(t.Context()))
		second := rollouttest.Acquire(t, s.NewLeases("bob@laptop"), "2")
		if second.Term() != first.Term()+1 {
			t.Errorf("the next lock after term %d has term %d", first.Term(), second.Term())
		}
		if got := s.Server.Profiles(lease.DefaultProject); fmt.Sprint(got) != "[default lease-web-2]" {
			t.Errorf("the profiles are %v, want only the latest lock", got)
		}
		_ = second.Forget(t.Context())
		if got := s.Server.Profiles(lease.DefaultProject); fmt.Sprint(got) != "[default]" {
			t.Errorf("the profiles after the App's removal are %v, want no lock", got)
		}
	})
}

func TestExpiredLockIsTakenFromItsHolder(t *testing.T) {
	rollouttest.Bubble(t, 2, func(t *testing.T, s *rollouttest.Sim) {
		dead, err := s.NewLeases("ann@desk").Take(t.Context(), "", "web", "1") // never renewed
		must(t, err)
		waits := s.NewLeases("bob@laptop")
		waits.Wait = 2 * time.Minute
		began := time.Now()
		next := rollouttest.Acquire(t, waits, "2")
		if waited := time.Since(began); waited < lease.DefaultDuration || waited > lease.DefaultDuration+5*time.Second {
			t.Errorf("waited %s for a lock that expires after %s", waited, lease.DefaultDuration)
		}
		if err := dead.Check(t.Context()); !errors.Is(err, lease.ErrLost) {
			t.Errorf("the check of the old lock ended with %v, want an error about the lost lock", err)
		}
		if err := next.Check(t.Context()); err != nil {
			t.Errorf("the check of the new lock failed: %v", err)
		}
		_ = next.Release(t.Context())
	})
}

func TestRenewedLockIsNotTakenWithFastClock(t *testing.T) {
	for _, by := range []time.Duration{-2 * time.Minute, 70 * time.Second, 2 * time.Minute} {
		rollouttest.Bubble(t, 2, func(t *testing.T, s *rollouttest.Sim) {
			first := rollouttest.Acquire(t, s.NewLeases("ann@desk"), "1")
			time.Sleep(30 * time.Second)
			began := time.Now()
			_, err := s.NewLeasesAhead("bob@laptop", by).Take(t.Context(), "", "web", "2")
			if !errors.Is(err, lease.ErrHeld) || !strings.Contains(err.Error(), "ann@desk, run 1") {
				t.Errorf("%s ahead: the second run ended with %v, want an error that the App is locked", by, err)
			}
			if by > 0 && !strings.Contains(err.Error(), "differ") {
				t.Errorf("%s ahead: the error does not say that the clocks differ: %v", by, err)
			}
			if took := time.Since(began); took > lease.DefaultDuration/2 {
				t.Errorf("%s ahead: the error came after %s, want it within %s", by, took, lease.DefaultDuration/2)
			}
			if err := first.Check(t.Context()); err != nil {
				t.Errorf("%s ahead: the check of the first lock failed: %v", by, err)
			}
			_ = first.Release(t.Context())
			second := rollouttest.Acquire(t, s.NewLeasesAhead("bob@laptop", by), "2")
			_ = second.Release(t.Context())
		})
	}
}

func TestExpiredLockIsTakenWithFastClock(t *testing.T) {
	rollouttest.Bubble(t, 2, func(t *testing.T, s *rollouttest.Sim) {
		if _, err := s.NewLeases("ann@desk").Take(t.Context(), "", "web", "1"); err != nil { // never renewed
			t.Fatal(err)
		}
		began := time.Now()
		next := rollouttest.Acquire(t, s.NewLeasesAhead("bob@laptop", 2*time.Minute), "2")
		if took := time.Since(began); took < lease.DefaultDuration/3 || took > lease.DefaultDuration/2 {
			t.Errorf("the lock was taken after %s, want a wait of one renewal interval", took)
		}
		_ = next.Release(t.Context())
	})
}

func TestLongExpiredLockIsTakenImmediately(t *testing.T) {
	rollouttest.Bubble(t, 2, func(t *testing.T, s *rollouttest.Sim) {
		if _, err := s.NewLeases("ann@desk").Take(t.Context(), "", "web", "1"); err != nil { // never renewed
			t.Fatal(err)
		}
		time.Sleep(15 * time.Minute)
		began := time.Now()
		next := rollouttest.Acquire(t, s.NewLeases("bob@laptop"), "2")
		if took := time.Since(began); took > time.Second {
			t.Errorf("the lock was taken after %s, want it immediately", took)
		}
		_ = next.Release(t.Context())
	})
}

func TestRestrictedClientKeepsLocksInItsOwnProject(t *testing.T) {
	rollouttest.Bubble(t, 2, func(t *testing.T, s *rollouttest.Sim) {
		l := s.NewLeases("ann@desk")
		forbidden := func(project string) bool { return project == lease.DefaultProject }
		all := l.Profiles
		l.Profiles = func(project string) lease.Profiles {
			if forbidden(project) {
				return forbiddenProfiles{}
			}
			return all(project)
		}
		held := rollouttest.Acquire(t, l, "1")
		if got := s.Server.Profiles("default"); fmt.Sprint(got) != "[default lease-web-1]" {
			t.Errorf("the profiles in the App's own project are %v, want the lock among them", got)
		}
		_ = held.Release(t.Context())
	})
}

// forbiddenProfiles are the profiles of a project to which the client has no access.
type forbiddenProfiles struct{ lease.Profiles }

func (forbiddenProfiles) GetProfilesAt(context.Context) ([]incus.Profile, time.Time, error) {
	return nil, time.Time{}, incus.ErrForbidden
}

// slowProfiles stores the locks of many runs. Its calls are slow, and responses get lost.
type slowProfiles struct {
	mu       sync.Mutex
	profiles map[string]incus.Profile
	random   *rand.Rand
}

func (s *slowProfiles) delay(most time.Duration) { time.Sleep(time.Duration(s.roll(int(most)))) }

func (s *slowProfiles) roll(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.random.IntN(n)
}

// call delays an API call, and sometimes loses its request or its response.
func (s *slowProfiles) call(do func() error) error {
	s.delay(2 * time.Second)
	if s.roll(20) == 0 {
		return fmt.Errorf("lost: %w", incus.ErrOutcomeUnknown)
	}
	s.mu.Lock()
	err := do()
	s.mu.Unlock()
	s.delay(2 * time.Second)
	if s.roll(20) == 0 {
		return fmt.Errorf("lost: %w", incus.ErrOutcomeUnknown)
	}
	return err
}

func (s *slowProfiles) GetProfilesAt(context.Context) (all []incus.Profile, now time.Time, err error) {
	err = s.call(func() error {
		for _, p := range s.profiles {
			all = append(all, p)
		}
		now = time.Now().Truncate(time.Second)
		return nil
	})
	return all, now, err
}

func (s *slowProfiles) GetProfile(_ context.Context, name string) (found *incus.Profile, etag string, err error) {
	err = s.call(func() error {
		p, there := s.profiles[name]
		if !there {
			return incus.ErrNotFound
		}
		found, etag = &p, fmt.Sprint(p.Config)
		return nil
	})
	return found, etag, err
}

func (s *slowProfiles) CreateProfile(_ context.Context, p incus.Profile) error {
	return s.call(func() error {
		if _, taken := s.profiles[p.Name]; taken {
			return incus.ErrAlreadyExists
		}
		s.profiles[p.Name] = p
		return nil
	})
}

func (s *slowProfiles) UpdateProfile(_ context.Context, name string, p incus.Profile, etag string) error {
	return s.call(func() error {
		if _, there := s.profiles[name]; !there {
			return incus.ErrNotFound
		}
		if etag != fmt.Sprint(s.profiles[name].Config) {
			return incus.ErrPrecondition
		}
		p.Name = name
		s.profiles[name] = p
		return nil
	})
}

func (s *slowProfiles) DeleteProfile(_ context.Context, name string) error {
	return s.call(func() error {
		if _, there := s.profiles[name]; !there {
			return incus.ErrNotFound
		}
		delete(s.profiles, name)
		return nil
	})
}

// mortalProfiles gives one process access to the profiles that store the locks. After dead is set, it can't update or delete them.
type mortalProfiles struct {
	*slowProfiles
	dead *atomic.Bool
}

func (m mortalProfiles) DeleteProfile(ctx context.Context, name string) error {
	if m.dead.Load() {
		return incus.ErrUnreachable
	}
	return m.slowProfiles.DeleteProfile(ctx, name)
}

func (m mortalProfiles) UpdateProfile(ctx context.Context, name string, p incus.Profile, etag string) error {
	if m.dead.Load() {
		return incus.ErrUnreachable
	}
	return m.slowProfiles.UpdateProfile(ctx, name, p, etag)
}

// skewed is a clock that differs from the real time by a constant.
type skewed struct {
	retry.SystemClock
	by time.Duration
}

func (c skewed) Now() time.Time { return time.Now().Add(c.by) }

// TestNoTwoRunsHaveTheLock checks that once Check succeeds for one holder, it fails for all earlier holders. Eight runs compete for one
// lock while the test injects faults: slow or lost calls, wrong clocks, pauses that outlast the lock, and deletions of the App, which
// restart the lock's sequence numbers at 1.
func TestNoTwoRunsHaveTheLock(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			profiles := &slowProfiles{profiles: map[string]incus.Profile{}, random: rand.New(rand.NewPCG(seed, 1))}
			var mu sync.Mutex
			var got, latest, confirmed int // got: number of locks taken; latest: newest lock whose check succeeded
			var runs sync.WaitGroup
			for n := range 8 {
				runs.Go(func() {
					l := &lease.Leases{
						Profiles:      func(string) lease.Profiles { return profiles },
						CreateProject: func(context.Context, incus.Project) error { return nil },
						Holder:        fmt.Sprint("run ", n), Clock: skewed{by: time.Duration(n-4) * 2 * time.Minute},
					}
					for round := range 20 {
						profiles.delay(time.Minute)
						var dead atomic.Bool
						l.Profiles = func(string) lease.Profiles { return mortalProfiles{profiles, &dead} }
						held, err := l.Take(t.Context(), "", "web", fmt.Sprint(n, ".", round))
						if err != nil {
							continue
						}
						mu.Lock()
						got++
						own := got
						mu.Unlock()
						keeps := profiles.roll(3) > 0 // otherwise the run never renews its lock, as if frozen
						if keeps {
							held.Keep(t.Context(), func(error) {})
						}
						for range 5 {
							profiles.delay(90 * time.Second)
							mu.Lock()
							begun := latest
							mu.Unlock()
							if held.Check(t.Context()) != nil {
								break
							}
							mu.Lock()
							confirmed++
							if own < begun {
								t.Errorf("seed %d: the check of lock %d (term %d) succeeded after that of lock %d", seed, own, held.Term(), begun)
							}
							latest = max(latest, own)
							mu.Unlock()
						}
						dead.Store(profiles.roll(2) == 0) // a dead process doesn't release its lock
						switch {
						case profiles.roll(3) == 0:
							_ = held.Forget(t.Context())
						case keeps:
							_ = held.Release(t.Context())
						}
					}
				})
			}
			runs.Wait()
			if confirmed < 8 {
				t.Errorf("seed %d: only %d checks succeeded, want at least 8", seed, confirmed)
			}
		})
	}
}

func TestForeignProfileWithNameOfLockIsKept(t *testing.T) {
	rollouttest.Bubble(t, 1, func(t *testing.T, s *rollouttest.Sim) {
		for run := range 3 {
			must(t, rollouttest.Acquire(t, s.NewLeases("ann@desk"), fmt.Sprint(run)).Release(t.Context()))
		}
		meta := s.Server.Client(t).UseProject(lease.DefaultProject)
		for _, term := range []string{"7", "2"} { // one above and one below the lock's current sequence number
			name := "lease-web-" + term
			must(t, meta.CreateProfile(t.Context(), incus.Profile{Name: name, Config: map[string]string{"user.mine": "yes"}}))
			_, err := s.NewLeases("bob@laptop").Take(t.Context(), "", "web", "2")
			if !errors.Is(err, lease.ErrHeld) || !strings.Contains(err.Error(), "the profile "+name+" has the name of the App's lock") {
				t.Errorf("with the profile %s: %v", name, err)
			}
			if got, _, err := meta.GetProfile(t.Context(), name); err != nil || got.Config["user.mine"] != "yes" {
				t.Errorf("the profile %s was changed to %+v (%v)", name, got, err)
			}
			must(t, meta.DeleteProfile(t.Context(), name))
		}
		_ = rollouttest.Acquire(t, s.NewLeases("bob@laptop"), "3").Forget(t.Context())
	})
}

// Another run takes and releases the lock after this run has read the locks and before it creates its own.
func TestLockReleasedByConcurrentRunIsTaken(t *testing.T) {
	rollouttest.Bubble(t, 1, func(t *testing.T, s *rollouttest.Sim) {
		first := rollouttest.Acquire(t, s.NewLeases("eve@desk"), "0")
		_ = first.Release(t.Context())
		ann, bob := s.NewLeases("ann@desk"), s.NewLeases("bob@laptop")
		s.Server.Meanwhile(1, incustest.To("POST", "/1.0/profiles"), func(context.Context) bool {
			_ = rollouttest.Acquire(t, bob, "2").Release(t.Context())
			return true
		})
		held, err := ann.Take(t.Context(), "", "web", "1")
		if err != nil {
			t.Fatalf("the lock is free, but could not be taken: %v", err)
		}
		if held.Term() != 3 {
			t.Errorf("the lock has term %d, want 3", held.Term())
		}
		_ = held.Release(t.Context())
	})
}

// TestLockIsRenewedWhileClientIsBusy keeps a client at its limit of concurrent requests: first with writes that wait for a lock check,
// then with reads that take longer than the lock's lifetime.
func TestLockIsRenewedWhileClientIsBusy(t *testing.T) {
	rollouttest.Bubble(t, 1, func(t *testing.T, s *rollouttest.Sim) {
		const places = 2
		client := s.Server.Client(t, func(cfg *incus.Config) { cfg.MaxConcurrency = places })
		l := &lease.Leases{Profiles: lease.ProfilesOf(client), CreateProject: client.CreateProject, Holder: "ann@desk"}
		held, err := l.Take(t.Context(), "", "web", "1")
		must(t, err)
		time.Sleep(lease.DefaultDuration) // so that the changes must check the lock
		guarded := client.Guard(held.Check)
		ctx, stop := context.WithTimeout(t.Context(), lease.DefaultDuration)
		defer stop()
		written := make(chan error)
		for n := range places {
			go func() { written <- guarded.CreateProfile(ctx, incus.Profile{Name: fmt.Sprint("p", n)}) }()
		}
		for range places {
			if err := <-written; err != nil {
				t.Errorf("a change that waited for the check of the lock failed: %v", err)
			}
		}

		held.Keep(t.Context(), func(err error) { t.Errorf("the lock is lost: %v", err) })
		release := s.Server.Hold(incustest.To(http.MethodGet, "/1.0/instances"))
		read := make(chan error)
		for range places {
			go func() {
				_, err := client.GetInstances(t.Context(), incus.InstancesFilter{})
				read <- err
			}()
		}
		time.Sleep(lease.DefaultDuration + 10*time.Second) // less than the timeout of a read
		tenure, err := s.NewLeases("").Status(t.Context(), "", "web")
		if err != nil || tenure == nil {
			t.Errorf("during the reads, the lock belongs to %+v (%v)", tenure, err)
		}
		release()
		for range places {
			if err := <-read; err != nil {
				t.Error(err)
			}
		}
		_ = held.Release(t.Context())
	})
}
