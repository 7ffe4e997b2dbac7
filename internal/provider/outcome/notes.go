package outcome

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// A note is a warning of the kind app.Once. Plans show it until an apply with such a plan has begun.

// NotesKey is the key of private state with the notes that the user has seen.
const NotesKey = "notes"

// maxNotes limits the size of private state. Earlier notes are shown again.
const maxNotes = 1000

type storedNotes struct {
	Format int      `json:"format"`
	Seen   []string `json:"seen"` // digests
}

// add remembers a note, and reports whether it is new.
func (s *storedNotes) add(title, text string) bool {
	digest := fmt.Sprintf("%.6x", sha256.Sum256([]byte(title+"\n"+text)))
	if slices.Contains(s.Seen, digest) {
		return false
	}
	s.Seen = append(s.Seen, digest)
	return true
}

// Notes says which notes a plan leaves out.
type Notes struct {
	Before Private // nil to leave out none
	After  PrivateSetter
}

// Filter returns the warnings without the notes that the user has seen, and remembers the others. If a note is about several
// services, it keeps those to which it is new.
func (n Notes) Filter(ctx context.Context, warnings app.Warnings) (shown app.Warnings, diags diag.Diagnostics) {
	var stored storedNotes
	if n.Before != nil {
		_, diags = Load(ctx, n.Before, NotesKey, &stored)
	}
	before := len(stored.Seen)

	for _, w := range warnings {
		if w.Kind != app.Once {
			shown = append(shown, w)
			continue
		}

		var newTo []string
		for _, name := range w.About {
			if stored.add(w.Title, name+": "+w.Text) {
				newTo = append(newTo, name)
			}
		}
		if len(newTo) > 0 || (len(w.About) == 0 && stored.add(w.Title, w.Text)) {
			w.About = newTo
			shown = append(shown, w)
		}
	}

	if len(stored.Seen) > before {
		diags.Append(Save(ctx, n.After, NotesKey, storedNotes{app.Format, stored.Seen[max(0, len(stored.Seen)-maxNotes):]})...)
	}
	return shown, diags
}
