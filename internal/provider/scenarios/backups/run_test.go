package backups_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/jobs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestNothingStartsBesideWhatUsesItsData(t *testing.T) {
	t.Parallel()
	stop := func(s *Shop, name string) {
		s.Edit(name, func(i *incus.Instance) {
			i.Status = incus.StatusStopped
			i.Config[renderer.RestartKey] = "false"
		})
	}
	startCopy := func(s *Shop, service string) {
		stop(s, "shop-"+service)
		post := incus.InstancesPost{Name: app.OneOffPrefix + "a", Source: incus.InstanceSource{Type: "none"}}
		post.Config = map[string]string{app.KeyOneOff: app.OneOff{Stack: "shop", Service: service}.Tag()}
		s.CreateUnmanaged(post)
		s.SetStatus(post.Name, incus.StatusRunning)
	}
	run := func(service string) Values { return Values{"name": "shop", "service": service} }

	for what, c := range map[string]struct {
		prepare func(*Shop)
		action  string
		config  Values
		want    string
	}{
		"a running database": {func(*Shop) {}, "run", run("db"), "database shop-db is running"},
		"a database that starts before the run has the lock": {func(s *Shop) {
			stop(s, "shop-db")
			secondRead := incustest.To(http.MethodGet, "/1.0/instances")
			s.Incus.Meanwhile(2, secondRead, func(context.Context) bool { s.SetStatus("shop-db", incus.StatusRunning); return true })
		}, "run", run("db"), "shop-db has started meanwhile"},
		"a job with a copy": {func(s *Shop) { startCopy(s, "dump") }, "run", run("dump"), "it is running already"},
		"a job for which a killed apply has waited": {func(s *Shop) {
			s.Tagged("shop-dump", map[string]string{launcher.PauseKey: launcher.Pause{Since: s.Clock.Now()}.Text()})
			setJobState(s, launcher.JobState{Began: s.Clock.Now()})
		}, "run", run("dump"), "it is running already"},
		"the restart of a job with a copy": {
			func(s *Shop) { startCopy(s, "dump") }, "restart", Values{"name": "shop", "services": []any{"dump"}}, "shop-dump stays stopped",
		},
		"the restart of a stack whose database has a copy": {func(s *Shop) { startCopy(s, "db") }, "restart", Values{"name": "shop"}, "shop-db stays stopped"},
	} {
		t.Run(what, func(t *testing.T) {
			s := NewShop(t)
			s.Write("compose.yaml", withJob)
			s.MustApply(s.Config)
			c.prepare(s)
			s.Incus.ResetRequests()

			_, diagnostics := s.Invoke(t.Context(), c.action, c.config)
			Mentions(t, diagnostics, c.want)
			if s.Incus.Count(incustest.To(http.MethodPost, "/1.0/instances"))+s.Incus.Count(incustest.To(http.MethodPut, "/1.0/instances/*/state")) > 0 {
				t.Error("an instance was created or started")
			}
		})
	}
}

func TestWhoeverHasLostTheLockLeavesThePauseAlone(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", withJob)
	s.MustApply(s.Config)
	job, _ := s.Incus.Instance("shop-dump")
	group := jobs.Group{Instances: &instance.Client{Incus: s.Incus.Client(t), Clock: s.Clock}, Jobs: []incus.Instance{job}}

	for cause, staysPaused := range map[error]bool{lease.ErrLost: true, context.Canceled: false} {
		s.Tagged(job.Name, map[string]string{launcher.PauseKey: launcher.Pause{Since: s.Clock.Now()}.Text()})
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(cause)
		s.Must(group.Resume(ctx))
		if isPaused(s, job.Name) != staysPaused {
			t.Errorf("after %q, the job is paused: %t", cause, !staysPaused)
		}
	}
}
