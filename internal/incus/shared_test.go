package incus_test

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

var instanceLists = incustest.To(http.MethodGet, "/1.0/instances")

func TestConcurrentReadsShareOneList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New(incustest.WithMembers("m1", "m2"))
		client := server.Client(t).Cached(time.Now)
		for path, list := range map[string]func() error{
			"/1.0/instances": func() error { _, err := client.GetInstances(t.Context(), incus.InstancesFilter{}); return err },
			"/1.0/networks/incusbr0/forwards": func() error {
				_, err := client.GetNetworkForwards(t.Context(), incustest.DefaultNetwork)
				return err
			},
			"/1.0/profiles/default": func() error { _, _, err := client.GetProfile(t.Context(), "default"); return err },
			"/1.0/projects/default": func() error { _, err := client.GetProject(t.Context(), "default"); return err },
			"/1.0/cluster/members":  func() error { _, err := client.GetClusterMembers(t.Context()); return err },
		} {
			lists := incustest.To(http.MethodGet, path)
			var readers sync.WaitGroup
			for range 30 {
				readers.Go(func() {
					if err := list(); err != nil {
						t.Error(err)
					}
				})
			}
			readers.Wait()
			if n := server.Count(lists); n != 1 {
				t.Errorf("30 readers made %d requests to %s", n, path)
			}
		}
	})
}

func TestCacheReusesListUntilChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		client := server.Client(t)
		reader := client.Cached(time.Now)
		for n, one := range []struct {
			before func()
			lists  int
		}{
			{func() {}, 1},
			{func() { time.Sleep(time.Second) }, 1},
			{func() { time.Sleep(time.Second) }, 1},
			{func() { time.Sleep(2 * time.Second) }, 2},
			{func() { must(t, client.CreateProject(t.Context(), incus.Project{Name: "other"})) }, 3},
			{func() { _, _ = client.DeleteInstance(t.Context(), "web") }, 4},
			{func() { _, _ = reader.GetInstances(incus.Uncached(t.Context()), incus.InstancesFilter{}) }, 5},
		} {
			one.before()
			_, err := reader.GetInstances(t.Context(), incus.InstancesFilter{})
			must(t, err)
			if got := server.Count(instanceLists); got != one.lists {
				t.Errorf("after read %d there were %d lists, want %d", n, got, one.lists)
			}
		}
	})
}

func TestCacheOutlastsASlowServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		server.Meanwhile(0, incustest.Any, func(context.Context) bool {
			time.Sleep(10 * time.Second)
			return true
		})
		reader := server.Client(t).Cached(time.Now)
		for range 10 {
			_, err := reader.GetInstances(t.Context(), incus.InstancesFilter{})
			must(t, err)
			_, err = reader.GetFreshServer(t.Context())
			must(t, err)
		}
		if got := server.Count(instanceLists); got != 1 {
			t.Errorf("there were %d lists, want 1", got)
		}
	})
}

// lateAnswers delays the responses to requests that list instances.
type lateAnswers struct {
	http.RoundTripper
	until <-chan struct{}
}

func (l lateAnswers) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := l.RoundTripper.RoundTrip(r)
	if r.Method == http.MethodGet && r.URL.Path == "/1.0/instances" {
		<-l.until
	}
	return answer, err
}

// Concurrent calls share one list request. A call after a change must not share a request that was sent before the
// change, because the result may be outdated.
func TestListIsNeverOlderThanRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		answered := make(chan struct{})
		client := server.Client(t, func(cfg *incus.Config) { cfg.Transport = lateAnswers{cfg.Transport, answered} })
		first, second := make(chan int, 1), make(chan int, 1)
		list := func(seen chan<- int) {
			all, err := client.GetInstances(t.Context(), incus.InstancesFilter{})
			if err != nil {
				t.Error(err)
			}
			seen <- len(all)
		}
		go list(first)
		time.Sleep(time.Second)
		op, err := client.CreateInstance(t.Context(), post)
		if err == nil {
			err = op.Wait(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		go list(second)
		time.Sleep(time.Second)
		close(answered)
		if before, after := <-first, <-second; before != 0 || after != 1 {
			t.Errorf("the list before the change has %d instances, want 0, and the list after it %d, want 1", before, after)
		}
	})
}

func TestCancelledReaderDoesNotAffectOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		client := server.Client(t)
		release := server.Hold(instanceLists)
		hurried, stop := context.WithTimeoutCause(t.Context(), time.Second, errors.New("no time"))
		defer stop()
		patient := make(chan error)
		go func() {
			_, err := client.GetInstances(hurried, incus.InstancesFilter{})
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("the cancelled reader got %v", err)
			}
		}()
		go func() { _, err := client.GetInstances(t.Context(), incus.InstancesFilter{}); patient <- err }()
		time.Sleep(2 * time.Second)
		release()
		if err := <-patient; err != nil {
			t.Errorf("the other reader got %v", err)
		}
	})
}
