package outcome

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file keeps plans from repeating notes. A note is a warning of the kind app.ShownOnce, about a configuration that may well be intended. Each plan records
// its notes in the resource's private state. Terraform saves that state only when it applies the plan, so a note is shown until an apply has begun.

// NotesKey is the private state key for the notes that the user has seen.
const NotesKey = "notes"

// maxNotes limits the size of the private state. Beyond it, the oldest notes are forgotten, and so are shown again.
const maxNotes = 1000

type storedNotes struct {
	Format int      `json:"format"`
	Seen   []string `json:"seen"` // a hash of each note, oldest first
}

// add records a note, and reports whether it is new.
func (s *storedNotes) add(title, text string) bool {
	digest := fmt.Sprintf("%.6x", sha256.Sum256([]byte(title+"\n"+text)))
	if slices.Contains(s.Seen, digest) {
		return false
	}
	s.Seen = append(s.Seen, digest)
	return true
}

// Notes filters the notes that the user has already seen out of a plan's warnings.
type Notes struct {
	Before Private       // the prior private state; nil to show all notes
	After  PrivateSetter // the planned private state
}

// Filter returns the warnings without the notes that the user has seen, and records the new notes as seen. A note about several services of a stack is
// tracked per service, and is narrowed to the services for which it is new.
func (n Notes) Filter(ctx context.Context, warnings app.Warnings) (shown app.Warnings, diags diag.Diagnostics) {
	var stored storedNotes
	if n.Before != nil {
		_, diags = Load(ctx, n.Before, NotesKey, &stored)
	}
	seenBefore := len(stored.Seen)

	for _, w := range warnings {
		if w.Kind != app.ShownOnce {
			shown = append(shown, w)
			continue
		}

		var newServices []string
		for _, name := range w.About {
			if stored.add(w.Title, name+": "+w.Text) {
				newServices = append(newServices, name)
			}
		}
		isNew := len(newServices) > 0 || (len(w.About) == 0 && stored.add(w.Title, w.Text))
		if isNew {
			w.About = newServices
			shown = append(shown, w)
		}
	}

	if len(stored.Seen) > seenBefore {
		diags.Append(Save(ctx, n.After, NotesKey, storedNotes{app.Format, stored.Seen[max(0, len(stored.Seen)-maxNotes):]})...)
	}
	return shown, diags
}
