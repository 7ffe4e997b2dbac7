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

// This file tests recovery from a crash of the provider. It kills an apply after its nth write, that is, the nth API request that changes something on
// the server, and repeats this for many values of n.

// Fixture is a test resource whose state can be saved and restored, together with the state of its server.
type Fixture interface {
	// checkpoint saves the state of the resource and the server. Each call of rewind restores that state, but does not turn back the clock.
	checkpoint() (rewind func())
}

func (r *TestResource) checkpoint() (rewind func()) {
	r.Configure(Values{"lock_timeout": "2m"}) // long enough for the locks of a killed process to expire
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

// AfterEachWrite calls setUp once in a synctest bubble, and then calls scenario with increasing write numbers, restoring the fixture before each call.
// scenario should kill an apply after that write, usually with KilledAt, and return true if the apply had fewer writes, which ends the loop.
//
// To save time, a normal test run only tries one in every stride writes; see sample.Kills.
func AfterEachWrite[F Fixture](t *testing.T, stride int, setUp func(*testing.T) F, scenario func(f F, write int) (over bool)) {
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

		sample.Kills(t, stride, func(n int) bool {
			synctest.Wait()
			rewind()
			write = n + 1
			return !scenario(f, write)
		})
	})
}

// KilledAt applies config and kills the provider after the given write, counted from 1. It reports whether the apply had that many writes. After a kill,
// Terraform's state is left as it was before the apply.
func (r *TestResource) KilledAt(write int, config Values) bool {
	state, private := r.State, r.Private
	r.Incus.Kill(write, isWrite, true)
	r.Apply(config)
	killed := r.Incus.Killed()
	r.Incus.Revive()
	if killed {
		r.State, r.Private = state, private
		time.Sleep(2 * time.Minute) // let the locks of the killed provider expire
	}
	return killed
}

// OnlyShop adapts a set-up function for AfterEachWrite by dropping its second result.
func OnlyShop(setUp func(*testing.T) (*Shop, *Offsite)) func(*testing.T) *Shop {
	return func(t *testing.T) *Shop {
		s, _ := setUp(t)
		return s
	}
}

// isWrite is like ChangesObjects, but excludes health checks. Killing the provider after a health check has the same result as killing it before.
func isWrite(r incustest.Request) bool {
	isCheck := bytes.Contains(r.Body, []byte(`"command":["healthy"`)) || strings.HasSuffix(r.Path, "/port-forward")
	return ChangesObjects(r) && !isCheck
}
