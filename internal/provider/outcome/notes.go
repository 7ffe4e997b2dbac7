package outcome

import (
	"context"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// A note is a warning of the kind inventory.Once. Plans show it until an apply with such a plan has begun.

// ofServices matches a note that begins with the names of services.
var ofServices = regexp.MustCompile(`(?s)^([\w.-]+(?:, [\w.-]+)*)(: .*)`)

// NotesKey is the key of private state with the notes that the user has seen.
const NotesKey = "notes"

// maxNotes limits the size of private state. Earlier notes are shown again.
const maxNotes = 1000

type storedNotes struct {
	Format int      `json:"format"`
	Seen   []string `json:"seen"` // digests
}

// Notes says which notes a plan leaves out.
type Notes struct {
	Before Private // nil to leave out none
	After  PrivateSetter
}

// Filter returns the warnings without the notes that the user has seen, and remembers the others. If a note begins with the names of several
// services, it keeps those to which it is new.
func (n Notes) Filter(ctx context.Context, warnings []plan.Warning) (shown []plan.Warning, diags diag.Diagnostics) {
	var stored storedNotes
	if n.Before != nil {
		_, diags = Load(ctx, n.Before, NotesKey, &stored)
	}
	before := len(stored.Seen)
	seen := func(title, text string) bool {
		digest := fmt.Sprintf("%.6x", sha256.Sum256([]byte(title+"\n"+text)))
		if slices.Contains(stored.Seen, digest) {
			return true
		}
		stored.Seen = append(stored.Seen, digest)
		return false
	}
	for _, w := range warnings {
		if w.Kind != inventory.Once {
			shown = append(shown, w)
			continue
		}
		names, text := "", w.Text
		if match := ofServices.FindStringSubmatch(w.Text); match != nil {
			names, text = match[1], match[2]
		}
		if concerned := slices.DeleteFunc(strings.Split(names, ", "), func(name string) bool { return seen(w.Title, name+text) }); len(concerned) > 0 {
			w.Text = strings.Join(concerned, ", ") + text
			shown = append(shown, w)
		}
	}
	if len(stored.Seen) > before {
		diags.Append(Save(ctx, n.After, NotesKey, storedNotes{app.Format, stored.Seen[max(0, len(stored.Seen)-maxNotes):]})...)
	}
	return shown, diags
}
