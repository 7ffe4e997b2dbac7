package inventory

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

var (
	// ErrExists means that the name is used by an App, instance or volume that doesn't belong to this resource.
	ErrExists = errors.New("name in use")
	// ErrRefused means that a rule forbids the change. Nothing was changed.
	ErrRefused = errors.New("change refused")
	// ErrOffline means that the server responds, but an instance's node is unreachable. It matches incus.ErrUnreachable in errors.Is.
	ErrOffline error = offlineError{}
)

type offlineError struct{}

func (offlineError) Error() string { return "node is offline" }

func (offlineError) Is(target error) bool { return target == incus.ErrUnreachable }

// Problem is what a check has found. Its caller decides whether that is an error, an app.Warning or nothing.
type Problem struct {
	Err error
	// App is the App whose check has found the problem. It is only set for a plan, and is empty for a problem of the whole group.
	App string
	// WarningTitle, if set, makes the problem a warning with this title. Otherwise the problem stops the run.
	WarningTitle string
	Kind         app.WarningKind
	OfImage      bool // see app.Warning
	// OfServer is set for a problem that is the same for each App of a group, so that a plan says it once.
	OfServer bool
	// OfReturn is set if a return to a restore point is refused. That user wants data back, so the message doesn't explain how to destroy.
	OfReturn bool
	// Missing reports whether the cause is a missing object that the same apply may create.
	Missing bool
	// Holder is set for an address conflict: it names the App that has the address now. The same apply may free the address.
	Holder string
	// Network is set if a network, or a part of it, is missing: it names that network. The same apply may provide it.
	Network string
	// Upstream is set if an upstream App doesn't exist: it names that App.
	Upstream string
}

// Joined returns the names sorted and separated by commas.
func Joined(names []string) string {
	return strings.Join(slices.Sorted(slices.Values(names)), ", ")
}

// Refusal returns a Problem with ErrRefused.
func Refusal(format string, args ...any) Problem {
	return Problem{Err: fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))}
}

// Warning returns a Problem that is only a warning.
func Warning(title, format string, args ...any) Problem {
	return Problem{WarningTitle: title, Err: fmt.Errorf(format, args...)}
}

// Errors joins the problems that are no notices.
func Errors(all []Problem) (err error) {
	for _, p := range all {
		if p.WarningTitle == "" {
			err = errors.Join(err, p.Err)
		}
	}
	return err
}

// Warning returns a notice as an apply shows it.
func (p Problem) Warning() app.Warning {
	return app.Warning{Title: p.WarningTitle, Text: p.Err.Error() + ".", IsAboutImage: p.OfImage}
}

// As returns the notice with a kind.
func (p Problem) As(kind app.WarningKind) Problem {
	p.Kind = kind
	return p
}
