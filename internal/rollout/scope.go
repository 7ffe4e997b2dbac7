package rollout

import (
	"context"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// scope holds what one operation on one App needs, whether it is an apply or a destroy: the clients that change the App, and the warnings and
// downtimes collected for the user.
type scope struct {
	engine *Engine
	Incus  Incus
	Clock  retry.Clock

	appName   string // the App's name
	instances *instance.Client
	volumes   *volume.Store
	router    *traffic.Router

	mu       sync.Mutex // guards the fields below
	warnings app.Warnings
	downtime map[string]time.Duration // by replica key
}

func (e *Engine) newScope(name string) *scope {
	s := &scope{engine: e, Incus: e.Incus, Clock: e.Clock, appName: name, instances: e.Instances()}
	s.instances.Warn = s.warn
	return s
}

func (s *scope) log(ctx context.Context, message string, fields map[string]any) {
	s.engine.log(ctx, message, fields)
}

func (s *scope) reader() inventory.Reader { return s.engine.reader() }

// completedAnywayTitle is the title of the warning that a rollout was completed although the apply was cancelled.
const completedAnywayTitle = "Completed although cancelled"

func (s *scope) warn(title, format string, args ...any) {
	s.addWarnings(app.Warningf(title, format, args...))
}

func (s *scope) addWarnings(warnings ...app.Warning) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.warnings.Add(warnings...)
}

func (s *scope) recordDowntime(key string, downtime time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.downtime == nil {
		s.downtime = map[string]time.Duration{}
	}
	s.downtime[key] = downtime
}

// logContext returns a context whose log messages are prefixed with the App's name.
func (s *scope) logContext(ctx context.Context) context.Context { return WithLogPrefix(ctx, s.appName) }

// unchangedFailure returns the error for an apply that fails before changing any instance. kind is a sentinel error or nil, and doing is the action that
// failed. If the apply has already repaired the endpoint, the error says so.
func (s *scope) unchangedFailure(kind error, doing string, cause error) *Failure {
	f := unchanged(kind, s.appName, doing, cause)
	if s.router.HasSwitched() {
		f.Now = []string{"The endpoint was switched to a running instance. Nothing else was changed."}
	}
	return f
}

// partwayFailure returns the error for an apply that stops partway, without a rollback. instance is the instance that failed, or "".
func (s *scope) partwayFailure(doing, instance string, cause error) *Failure {
	return &Failure{
		Kind: cause, App: s.appName, Instance: instance, Doing: doing, Cause: cause,
		Now:         []string{"Earlier steps were not undone. The next plan shows which changes remain."},
		UsualAdvice: fixAndApply,
	}
}
