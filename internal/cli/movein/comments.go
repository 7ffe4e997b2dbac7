package movein

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
)

// comments stand above a resource, or above all.
type comments struct {
	refusals []string // why the resource can't be applied
	todos    []string // what the user has to check
	notes    []string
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

func (c *comments) lines() string {
	return commented(strings.Join(slices.Concat(c.refusals, c.todos, c.notes), "\n"))
}

func commented(text string) string {
	var out strings.Builder
	for line := range strings.Lines(mask.Plain(text)) {
		out.WriteString(strings.TrimSpace("# "+line) + "\n")
	}
	return out.String()
}
