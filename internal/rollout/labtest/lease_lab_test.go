//go:build lab

package labtest_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// TestLabClusterNoTwoRunsHaveTheLock lets eight runs compete for the lock of one App, 200 times. They use the remaining nodes of
// a cluster in which one node was killed.
func TestLabClusterNoTwoRunsHaveTheLock(t *testing.T) {
	const contenders, rounds = 8, 200
	c := lab.AttachClusterAlone(t)
	project := c.Project(t)
	leader, err := c.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var alive []string
	down := ""
	for _, m := range c.Members() {
		if down == "" && m.Name != leader {
			down = m.Name
			continue
		}
		alive = append(alive, m.Name)
	}
	if err := c.Kill(down); err != nil {
		t.Fatal(err)
	}
	var all []*lease.Leases
	for n := range contenders {
		client, err := incus.New(incus.Config{Address: "unix://" + c.Socket(alive[n%len(alive)])})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(client.Close)
		all = append(all, &lease.Leases{
			Profiles:      lease.ProfilesOf(client),
			CreateProject: client.CreateProject, Project: project, Holder: fmt.Sprintf("run %d through %s", n, alive[n%len(alive)]),
		})
	}
	began := time.Now()
	var inside atomic.Int32
	var won, refused, failed atomic.Int64
	last := int64(0)
	for round := range rounds {
		var tried, ended sync.WaitGroup
		tried.Add(contenders)
		for n, l := range all {
			ended.Go(func() {
				ctx, stop := context.WithTimeout(context.Background(), time.Minute)
				defer stop()
				held, err := l.Take(ctx, "", "web", fmt.Sprint(round))
				if err == nil && inside.Add(1) > 1 {
					t.Errorf("round %d: run %d has the lock while another run has it too", round, n)
				}
				tried.Done()
				switch {
				case errors.Is(err, lease.ErrHeld):
					refused.Add(1)
				case err != nil:
					failed.Add(1)
					t.Logf("round %d, run %d: %v", round, n, err)
				default:
					tried.Wait()
					if held.Term() <= last {
						t.Errorf("round %d: term %d comes after term %d", round, held.Term(), last)
					}
					last = held.Term()
					if err := held.Check(ctx); err != nil {
						t.Errorf("round %d: the check of a held lock failed: %v", round, err)
					}
					won.Add(1)
					inside.Add(-1)
					if err := held.Release(ctx); err != nil {
						t.Errorf("round %d: the release failed: %v", round, err)
					}
				}
			})
		}
		ended.Wait()
	}
	t.Logf("%d rounds of %d runs through %v, with %s down: %d locks taken, %d refused, %d errors; %.1f s", rounds, contenders, alive, down, won.Load(), refused.Load(), failed.Load(), time.Since(began).Seconds())
	if won.Load() < rounds*9/10 {
		t.Errorf("a run took the lock in only %d of %d rounds", won.Load(), rounds)
	}
	if profiles, _, err := all[0].Profiles(project).GetProfilesAt(t.Context()); err != nil || len(profiles) > 2 {
		t.Errorf("%d profiles remain (%v), want only the latest lock and the default profile", len(profiles), err)
	}
}
