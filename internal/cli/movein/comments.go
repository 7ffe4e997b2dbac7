package movein

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
)

// comments collects the comments that are printed above one resource, or at the top of the generated configuration.
type comments struct {
	refusals []string // errors that prevent the resource from being applied
	todos    []string // things that the user has to check
	notes    []string // information that needs no action
}

func (c *comments) refusef(format string, args ...any) {
	c.refusals = addOnce(c.refusals, "REFUSED: "+fmt.Sprintf(format, args...))
}

func (c *comments) todof(format string, args ...any) {
	c.todos = addOnce(c.todos, "TODO: "+fmt.Sprintf(format, args...))
}

func (c *comments) notef(format string, args ...any) {
	c.notes = addOnce(c.notes, fmt.Sprintf(format, args...))
}

func addOnce(all []string, text string) []string {
	if slices.Contains(all, text) {
		return all
	}
	return append(all, text)
}

// lines returns all comments in Terraform syntax, the most serious first.
func (c *comments) lines() string {
	return commentOut(strings.Join(slices.Concat(c.refusals, c.todos, c.notes), "\n"))
}

// commentOut prefixes each line of text with "#".
func commentOut(text string) string {
	var out strings.Builder
	for line := range strings.Lines(mask.Plain(text)) {
		out.WriteString(strings.TrimSpace("# "+line) + "\n")
	}
	return out.String()
}
