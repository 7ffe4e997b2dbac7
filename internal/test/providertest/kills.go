package providertest

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// Fixture is a resource in its world.
type Fixture interface {
	// checkpoint copies both. Each call of the result returns to that copy, but the time goes on.
	checkpoint() (rewind func())
}

func (r *TestResource) checkpoint() (rewind func()) {
	r.Configure(Values{"lock_timeout": "2m"}) // the locks of a killed process have to expire
	resource := *r
	server := r.Incus.Checkpoint()
	agents := func() {}
	if r.Agents != nil {
		agents = r.Agents.Checkpoint()
	}

	return func() {
		*r = resource
		server()
		agents()
	}
}

func (s *Shop) checkpoint() (rewind func()) {
	resource := s.TestResource.checkpoint()
	config := s.Config
	return func() {
		resource()
		s.Config = config
	}
}

// AfterEachWrite runs a story for one in `usual` writes of an apply, each time from the end of the set-up. The story returns true if the apply
// needs fewer writes.
func AfterEachWrite[F Fixture](t *testing.T, usual int, setUp func(*testing.T) F, story func(f F, write int) (over bool)) {
	synctest.Test(t, func(t *testing.T) {
		f := setUp(t)
		synctest.Wait()
		rewind := f.checkpoint()
		write := 0
		defer func() {
			if t.Failed() {
				t.Logf("killed after write %d", write)
			}
		}()

		sample.Kills(t, usual, func(n int) bool {
			synctest.Wait()
			rewind()
			write = n + 1
			return !story(f, write)
		})
	})
}

// KilledAt applies, and kills the provider after a write. It reports whether the apply had that many. The state stays as it was.
func (r *TestResource) KilledAt(write int, config Values) bool {
	state, private := r.State, r.Private
	r.Incus.Kill(write, isWrite, true)
	r.Apply(config)
	killed := r.Incus.Killed()
	r.Incus.Revive()
	if killed {
		r.State, r.Private = state, private
		time.Sleep(2 * time.Minute) // its locks expire
	}
	return killed
}

// OnlyShop returns a set-up without its second result.
func OnlyShop(setUp func(*testing.T) (*Shop, *Offsite)) func(*testing.T) *Shop {
	return func(t *testing.T) *Shop {
		s, _ := setUp(t)
		return s
	}
}

// isWrite is changesObjects without the health checks. A kill after one of them leaves what a kill before it does.
func isWrite(r incustest.Request) bool {
	isCheck := bytes.Contains(r.Body, []byte(`"command":["healthy"`)) || strings.HasSuffix(r.Path, "/port-forward")
	return ChangesObjects(r) && !isCheck
}
