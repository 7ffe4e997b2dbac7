package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// Sentinel errors of a run. Packages inventory and lease define more. provider/outcome has the title of the diagnostic for each.
var (
	// ErrStale means that the App changed after the plan was created. The run has changed nothing.
	ErrStale = errors.New("plan is stale")
	// ErrGate means that a new instance didn't pass its health gate.
	ErrGate = errors.New("health check timed out")
	// ErrSettle means that a new instance became unhealthy during the settle period that follows promotion.
	ErrSettle = errors.New("unhealthy after promotion")
	// ErrRolledBack means that the rollout failed and was rolled back.
	ErrRolledBack = errors.New("rolled back")
	// ErrNotRolledBack means that the new version failed after clients were let in. The rollout is complete nevertheless.
	ErrNotRolledBack = errors.New("failed after clients were let in")
	// ErrRollbackFailed means that the rollout failed and could not be rolled back completely.
	ErrRollbackFailed = errors.New("rollback failed")
	// ErrUpstream means that an upstream did not become healthy. The run has changed nothing.
	ErrUpstream = errors.New("upstream not healthy")
	// ErrToken means that the client's token expires before a rollout could finish or roll back. The run has changed nothing.
	ErrToken = errors.New("token expires too soon")
	// ErrImage means that the server can't get the image, or can't use it.
	ErrImage = errors.New("image not available")
	// ErrRehearsal means that the new version has failed on a copy of the data. The run has changed nothing.
	ErrRehearsal = errors.New("rehearsal failed")
	// ErrUnfitImage is an inventory.ErrRefused whose cause is the content of the image.
	ErrUnfitImage = fmt.Errorf("%w", inventory.ErrRefused)
)

// Failure is the error of a run that failed.
type Failure struct {
	Kind     error // a sentinel error, or the cause if none applies
	App      string
	Service  string   // the App's name in its stack; empty for none
	Instance string   // the instance that failed; empty if none
	Doing    string   // the action that failed, such as "start web-0-g1"
	Cause    error    // why it failed
	Checks   string   // latest health checks of the instance, if they caused the failure
	Output   string   // last lines of the instance's console or cloud-init log
	Now      []string // the state that the run left behind, such as "Nothing was changed."
	Advice   string   // what the user should do about this cause; empty if there is nothing special

	UsualAdvice string // applies without Advice, unless the apply was cancelled
}

// Instruction returns what the user should do; empty if the Failure doesn't say.
func (f *Failure) Instruction() string { return cmp.Or(f.Advice, f.UsualAdvice) }

func (f *Failure) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "App %q: %s", f.App, f.Doing)
	if f.Cause != nil {
		fmt.Fprintf(&b, ": %s", f.Cause)
	}
	if f.Checks != "" {
		fmt.Fprintf(&b, "\nLast health checks of %s:\n%s", f.Instance, f.Checks)
	}
	if f.Output != "" {
		fmt.Fprintf(&b, "\nLast output of %s:\n%s", f.Instance, f.Output)
	}
	for _, now := range f.Now {
		fmt.Fprintf(&b, "\n%s", now)
	}
	if f.Instruction() != "" {
		fmt.Fprintf(&b, "\n%s", f.Instruction())
	}
	return b.String()
}

// Unwrap returns the kind and the cause.
func (f *Failure) Unwrap() []error {
	if f.Cause == nil {
		return []error{f.Kind}
	}
	return []error{f.Kind, f.Cause}
}

// unchanged returns the error for an apply that failed before it changed anything.
func unchanged(kind error, app, doing string, cause error) *Failure {
	f := &Failure{Kind: kind, App: app, Doing: doing, Cause: cause, Now: []string{"Nothing was changed."}}
	if kind == nil {
		f.Kind = cause
	}
	return f
}

// Advice for a run that failed without a rollback.
const (
	fixAndApply   = "Fix the cause and apply again."
	fixAndDestroy = "Fix the cause and destroy again."
)

// stepError is the error of a failed step. scope.failure converts it to a Failure.
type stepError struct {
	app      string // empty for the App that takes the step
	kind     error  // a sentinel error; nil if none applies
	instance string
	doing    string
	err      error

	inPlace         bool // the step belongs to an update in place
	unhealthyReload bool // the instance has accepted its new configuration, but then failed its health checks
}

func (e *stepError) Error() string { return fmt.Sprintf("%s: %s", e.doing, e.err) }

// Unwrap returns the kind and the cause.
func (e *stepError) Unwrap() []error {
	if e.kind == nil {
		return []error{e.err}
	}
	return []error{e.kind, e.err}
}

// cancelled reports whether a run was cancelled or timed out. It returns false if ctx was cancelled because the lock was lost.
func cancelled(ctx context.Context, err error) bool {
	return ctx.Err() != nil && !errors.Is(err, lease.ErrLost) && (errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded))
}

// adviseRetry tells the user to run Terraform again after a cancellation or timeout.
func adviseRetry(ctx context.Context, err error) error {
	var f *Failure
	if !errors.As(err, &f) || !cancelled(ctx, err) || f.Advice != "" {
		return err
	}
	f.Advice = "The run was cancelled. Run Terraform again to continue."
	if errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		f.Advice = "The run timed out. Find the cause of the delay or increase timeouts, then run Terraform again."
	}
	return err
}

// exists returns the Failure for creating an App or homelabops_instance whose name is already in use.
func exists(name string, fixedName bool, seen inventory.App) *Failure {
	noun, resource := "App", "homelabops_app"
	if fixedName {
		noun, resource = "instance", "homelabops_instance"
	}
	f := unchanged(inventory.ErrExists, name, "create it", fmt.Errorf("an %s of this name already exists: %s", noun, inventory.Joined(seen.Names())))
	f.Advice = fmt.Sprintf("To manage it with this resource, import it: `terraform import %s.<name> %s`. Otherwise choose another name.", resource, name)
	return f
}

// failedTo returns the error of a step that concerns no single instance; nil if err is nil.
func failedTo(doing string, err error) error {
	if err == nil {
		return nil
	}
	return &stepError{doing: doing, err: err}
}

// FailedTo returns the error of an interlude in the downtime; nil if err is nil. doing is what has failed, such as "move its data".
func FailedTo(doing string, err error) error { return failedTo(doing, err) }

// AppFailedTo is FailedTo for an error that concerns one App of the group.
func AppFailedTo(app, doing string, err error) error {
	return &stepError{app: app, doing: doing, err: err}
}
