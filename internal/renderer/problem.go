package renderer

import (
	"fmt"
	"strings"

	"github.com/agext/levenshtein"
)

// Problem is an error in the user's configuration.
type Problem struct {
	Path    string // attribute path, such as "params.frontends[0].port"
	Summary string // short title, always the same for one kind of problem
	Detail  string // what is wrong and how to fix it
}

// Error returns the problem as one line.
func (p Problem) Error() string { return fmt.Sprintf("%s: %s: %s", p.Path, p.Summary, p.Detail) }

// maxEdits returns the maximum Levenshtein distance between a misspelled name and a suggestion. Two swapped letters count as
// two edits.
func maxEdits(name string) int {
	letters := len([]rune(name))
	if letters < 4 {
		return 1
	}
	return max(2, letters/3)
}

// nearest returns the known name that is closest to a misspelled one, or "" if none is close.
func nearest(name string, known []string) string {
	best, edits := "", maxEdits(name)+1
	for _, k := range known {
		if d := levenshtein.Distance(strings.ToLower(name), k, nil); d < edits {
			best, edits = k, d
		}
	}
	return best
}

// Suggestion lists the known names and suggests the closest one.
func Suggestion(name string, known []string, noun string) string {
	if len(known) == 0 {
		return "No " + noun + " are supported."
	}
	list := fmt.Sprintf("Valid %s: %s.", noun, strings.Join(known, ", "))
	if near := nearest(name, known); near != "" {
		return fmt.Sprintf("Did you mean %q? %s", near, list)
	}
	return list
}
