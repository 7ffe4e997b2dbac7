package app

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Warning is a message to the user that doesn't make the plan or apply fail. Code that treats some warnings specially should use Kind and the fields
// after it, and not match on Title or Text.
type Warning struct {
	Title string   // the same for all warnings about the same kind of problem
	About []string // the services or Apps whose names are shown before Text
	Text  string
	Brief string // a short form of Text for the monitor's alerts, such as "has failed"
	Kind  WarningKind

	// LimitedService names a service if the warning describes a limitation of its updates. Each plan that replaces that service shows the warning again.
	LimitedService string
	// IsAboutImage marks a warning about the image's metadata. A caller that reads the image itself drops the warning and reports its own.
	IsAboutImage bool
	// WithoutEffect marks a warning that explains why an edit of the configuration results in no planned change.
	WithoutEffect bool
	// IsOrdinary marks a DowntimeNotice for a downtime that is shorter than rollout.client_wait.
	IsOrdinary bool
	// UnlessRolledBack marks a warning about a change that a rollback undoes. The warning is dropped after a rollback.
	UnlessRolledBack bool
}

// WarningKind determines when and how a plan shows a warning.
type WarningKind int

// Values of WarningKind.
const (
	ShownAlways    WarningKind = iota // shown by every plan, as a separate warning
	ShownOnce                         // concerns a configuration that may well be intended, so plans stop showing it after an apply
	DowntimeNotice                    // announces the downtime of an update, or that there will be none
	RoutineNotice                     // describes an ordinary update; becomes a paragraph of the DowntimeNotice warning if there is one
)

// DescribeVariable is the environment variable with which the homelabops command asks for the notices that describe an ordinary update of a stack. The
// command turns them into its summary. Terraform itself could only show them as warnings, and users would learn to ignore all warnings.
const DescribeVariable = "HOMELABOPS_DESCRIBE_UPDATES"

// The homelabops command sees warnings only as text in Terraform's output. It recognizes them by these titles and phrases, so the provider must use
// the same constants.
const (
	// WillBeDown is part of the title of a downtime warning, between the workload and the duration. The first paragraph of such a warning only
	// describes the update.
	WillBeDown = " will be down for "
	// ClientsWait is a sentence in that paragraph if clients are made to wait during the downtime.
	ClientsWait = "Clients wait."
	// UnlessReplaced begins that paragraph. It is needed because with -replace, Terraform shows the warnings of an update that it won't perform.
	UnlessReplaced = "unless Terraform replaces it, "
	// ForRestorePoint appears in that paragraph if the update creates a restore point.
	ForRestorePoint = " for a restore point"

	HeldTitle  = "Update held back"
	WaitsTitle = "Update waits"
	CrashTitle = "Keeps crashing"
)

// Warningf returns a warning of the kind ShownAlways.
func Warningf(title, format string, args ...any) Warning {
	return Warning{Title: title, Text: fmt.Sprintf(format, args...)}
}

// Body returns the text that is shown below the title.
func (w Warning) Body() string {
	if len(w.About) == 0 {
		return w.Text
	}
	return strings.Join(w.About, ", ") + ": " + w.Text
}

func (w Warning) String() string { return w.Title + ": " + w.Body() }

// Warnings is a list of warnings, in the order in which the user reads them.
type Warnings []Warning

// Add appends the given warnings, skipping those that are already in the list.
func (all *Warnings) Add(more ...Warning) {
	for _, w := range more {
		if !slices.ContainsFunc(*all, func(other Warning) bool { return reflect.DeepEqual(other, w) }) {
			*all = append(*all, w)
		}
	}
}

// Addf creates a warning with Warningf and adds it.
func (all *Warnings) Addf(title, format string, args ...any) {
	all.Add(Warningf(title, format, args...))
}

// GoneVolumes returns a warning that the named volumes were deleted outside Terraform. It returns nil if names is empty.
func GoneVolumes(names []string) Warnings {
	if len(names) == 0 {
		return nil
	}
	return Warnings{Warningf(GoneTitle, "the server no longer has volume %s. Its data is lost, and a new instance STARTS EMPTY, "+
		"unless you restore a backup with backup.restore.", strings.Join(names, ", "))}
}

// WithoutRoutine returns the warnings without those that only describe an ordinary update.
func (all Warnings) WithoutRoutine() Warnings {
	return slices.DeleteFunc(slices.Clone(all), func(w Warning) bool { return w.Kind == RoutineNotice || w.IsOrdinary })
}
