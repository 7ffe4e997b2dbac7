package rollout

import (
	"context"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// scope has the clients with which one apply or destroy changes an App, and collects what it tells the user.
type scope struct {
	*Engine
	name      string // of the App
	instances *instance.Client
	volumes   *volume.Store
	router    *traffic.Router

	mu       sync.Mutex
	warnings app.Warnings
	downtime map[string]time.Duration // by replica key
}

func (e *Engine) newScope(name string) *scope {
	s := &scope{Engine: e, name: name, instances: e.Instances()}
	s.instances.Warn = s.warn
	return s
}

// finished is the title of a warning.
const finished = "Completed although cancelled"

func (s *scope) warn(title, format string, args ...any) {
	s.add(app.Warningf(title, format, args...))
}

func (s *scope) add(warnings ...app.Warning) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.warnings.Add(warnings...)
}

func (s *scope) noteDowntime(key string, downtime time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.downtime == nil {
		s.downtime = map[string]time.Duration{}
	}
	s.downtime[key] = downtime
}

// prefix makes the App the subject of the log lines.
func (s *scope) prefix(ctx context.Context) context.Context { return WithLogPrefix(ctx, s.name) }

// unchanged returns the error for an apply that fails before changing any instance. The endpoint may already have been repaired.
func (s *scope) unchanged(kind error, doing string, cause error) *Failure {
	f := unchanged(kind, s.name, doing, cause)
	if s.router.Switched() {
		f.Now = []string{"The endpoint was switched to a running instance. Nothing else was changed."}
	}
	return f
}

// stopped returns the error for an apply that fails without a rollback.
func (s *scope) stopped(doing, instance string, cause error) *Failure {
	return &Failure{
		Kind: cause, App: s.name, Instance: instance, Doing: doing, Cause: cause,
		Now:         []string{"Earlier steps were not undone. The next plan shows which changes remain."},
		UsualAdvice: fixAndApply,
	}
}
