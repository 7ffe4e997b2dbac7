package inventory

import (
	"errors"
	"fmt"
	"slices"
	"strings"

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

// Problem is a reason to refuse a run, or a notice for the user.
type Problem struct {
	Err error
	// App is the App whose check has found the problem. It is only set for a plan, and is empty for a problem of the whole group.
	App string
	// Notice, if set, makes the problem a warning with this title. Otherwise the problem stops the run.
	Notice string
	Kind   NoticeKind
	// OfImage is set for a notice about what the image says or lacks. A caller that reads the image itself has its own words for that.
	OfImage bool
	// OfServer is set for a problem that is the same for each App of a group, so that a plan says it once.
	OfServer bool
	// Missing reports whether the cause is a missing object that the same apply may create.
	Missing bool
	// Holder is set for an address conflict: it names the App that has the address now. The same apply may free the address.
	Holder string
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

// Notice returns a Problem that is only a warning.
func Notice(title, format string, args ...any) Problem {
	return Problem{Notice: title, Err: fmt.Errorf(format, args...)}
}

// Errors joins the problems that are no notices.
func Errors(all []Problem) (err error) {
	for _, p := range all {
		if p.Notice == "" {
			err = errors.Join(err, p.Err)
		}
	}
	return err
}

// NoticeKind says how a plan shows a warning. Without one, each plan shows it by itself.
type NoticeKind int

// The kinds of warnings.
const (
	Once     NoticeKind = iota + 1 // it is about a configuration that may be right as it is, and later plans leave it out
	Downtime                       // it says what will be down, or that nothing will
	Routine                        // it describes an ordinary update, and is a paragraph of the warning about Downtime if there is one
)

// As returns the notice with a kind.
func (p Problem) As(kind NoticeKind) Problem {
	p.Kind = kind
	return p
}
