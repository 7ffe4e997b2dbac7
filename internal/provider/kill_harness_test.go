package provider_test

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// A fixture is a resource in its world.
type fixture interface {
	// checkpoint copies both. Each call of the result returns to that copy, but the time goes on.
	checkpoint() (rewind func())
}

func (r *testResource) checkpoint() (rewind func()) {
	r.configure(values{"lock_timeout": "2m"}) // the locks of a killed process have to expire
	resource := *r
	server := r.incus.Checkpoint()
	agents := func() {}
	if r.agents != nil {
		agents = r.agents.Checkpoint()
	}

	return func() {
		*r = resource
		server()
		agents()
	}
}

func (s *shop) checkpoint() (rewind func()) {
	resource := s.testResource.checkpoint()
	config := s.config
	return func() {
		resource()
		s.config = config
	}
}

// afterEachWrite runs a story for one in `usual` writes of an apply, each time from the end of the set-up. The story returns true if the apply
// needs fewer writes.
func afterEachWrite[F fixture](t *testing.T, usual int, setUp func(*testing.T) F, story func(f F, write int) (over bool)) {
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

// killedAt applies, and kills the provider after a write. It reports whether the apply had that many. The state stays as it was.
func (r *testResource) killedAt(write int, config values) bool {
	state, private := r.state, r.private
	r.incus.Kill(write, isWrite, true)
	r.apply(config)
	killed := r.incus.Killed()
	r.incus.Revive()
	if killed {
		r.state, r.private = state, private
		time.Sleep(2 * time.Minute) // its locks expire
	}
	return killed
}

// onlyShop returns a set-up without its second result.
func onlyShop(setUp func(*testing.T) (*shop, *offsite)) func(*testing.T) *shop {
	return func(t *testing.T) *shop {
		s, _ := setUp(t)
		return s
	}
}

// isWrite is changesObjects without the health checks. A kill after one of them leaves what a kill before it does.
func isWrite(r incustest.Request) bool {
	isCheck := bytes.Contains(r.Body, []byte(`"command":["healthy"`)) || strings.HasSuffix(r.Path, "/port-forward")
	return changesObjects(r) && !isCheck
}
