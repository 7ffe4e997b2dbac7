package app

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Warning is a message to the user that doesn't make the run fail. Code decides by its other fields, never by Title or Text.
type Warning struct {
	Title string   // the same for all warnings of a kind
	About []string // the services or Apps whose names are shown before Text
	Text  string
	Brief string // what a monitor says in place of Text, such as "has failed"
	Kind  WarningKind

	Limits           string // the service whose updates it limits, each of which shows it again
	OfImage          bool   // it is about what the image says or lacks. A caller that reads the image itself has its own words for that
	WithoutEffect    bool   // it explains why an edit plans no change
	UnlessRolledBack bool   // it is about a change that a rollback undoes
}

// WarningKind says how a plan shows a warning.
type WarningKind int

// The kinds of warnings.
const (
	Always   WarningKind = iota // each plan shows it by itself
	Once                        // it is about a configuration that may be right as it is, and later plans leave it out
	Downtime                    // it says what will be down, or that nothing will
	Routine                     // it describes an ordinary update, and is a paragraph of the warning about Downtime if there is one
)

// These parts of titles and texts are what the command homelabops knows a warning by.
const (
	// WillBeDown stands between a subject and a duration. The first paragraph of such a warning only describes the update.
	WillBeDown = " will be down for "
	// ClientsWait is a sentence of that paragraph.
	ClientsWait = "Clients wait."
	// UnlessReplaced begins it. With -replace, Terraform shows the warnings of the update that it doesn't make.
	UnlessReplaced = "unless Terraform replaces it, "
	// ForRestorePoint is in that paragraph if the update takes one.
	ForRestorePoint = " for a restore point"

	GoneTitle        = "Volume is gone"
	UnprotectedTitle = "Protection is reduced"
	ExposedTitle     = "More is exposed"
	DeletedFileTitle = "Files are deleted"
	HeldTitle        = "Update held back"
	WaitsTitle       = "Update waits"
	CrashTitle       = "Keeps crashing"
)

// Warningf returns a warning of the kind Always.
func Warningf(title, format string, args ...any) Warning {
	return Warning{Title: title, Text: fmt.Sprintf(format, args...)}
}

// Body returns what the user reads below the title.
func (w Warning) Body() string {
	if len(w.About) == 0 {
		return w.Text
	}
	return strings.Join(w.About, ", ") + ": " + w.Text
}

func (w Warning) String() string { return w.Title + ": " + w.Body() }

// Warnings is a list of warnings, in the order in which the user reads them.
type Warnings []Warning

// Add adds the warnings that the list lacks.
func (all *Warnings) Add(more ...Warning) {
	for _, w := range more {
		if !slices.ContainsFunc(*all, func(other Warning) bool { return reflect.DeepEqual(other, w) }) {
			*all = append(*all, w)
		}
	}
}

// Addf is Add for a Warningf.
func (all *Warnings) Addf(title, format string, args ...any) {
	all.Add(Warningf(title, format, args...))
}

// GoneVolumes returns the warning about volumes that were deleted outside Terraform; none for no names.
func GoneVolumes(names []string) Warnings {
	if len(names) == 0 {
		return nil
	}
	return Warnings{Warningf(GoneTitle, "the server no longer has volume %s. Its data is lost, and a new instance STARTS EMPTY, "+
		"unless you restore a backup with backup.restore.", strings.Join(names, ", "))}
}
