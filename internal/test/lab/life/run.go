package life

import (
	"slices"
	"strings"
)

// This file interprets the result of an apply: which resources it covered, which of them succeeded, and which diagnostics it produced.

// Covered returns the resources that the command applies: the target and its dependencies, or all resources if there is no target.
func (c Command) Covered() []Resource {
	needed := []string{c.Target}
	for _, r := range slices.Backward(c.Resources) {
		if c.Target == "" || slices.Contains(needed, r.Name) {
			needed = append(needed, r.Name)
			needed = append(needed, r.After...)
		}
	}
	return slices.DeleteFunc(slices.Clone(c.Resources), func(r Resource) bool { return !slices.Contains(needed, r.Name) })
}

// succeeded returns the names of the resources that run applied successfully. A resource is skipped if one of its dependencies failed.
func (c Command) succeeded(run Run) (names []string) {
	if run.Killed || run.planFailed() {
		return nil
	}
	for _, r := range c.Covered() {
		skipped := slices.ContainsFunc(r.After, func(name string) bool { return !slices.Contains(names, name) })
		if !skipped && !run.failedFor(r.Name) {
			names = append(names, r.Name)
		}
	}
	return names
}

func (r Run) messages() []Message { return slices.Concat(r.Planned, r.Applied) }

func (r Run) errors() []Message {
	return slices.DeleteFunc(r.messages(), func(m Message) bool { return !m.Error })
}

func (r Run) failed() bool { return r.Killed || len(r.errors()) > 0 }

func (r Run) failedFor(resource string) bool {
	return slices.ContainsFunc(r.errors(), func(m Message) bool { return m.Resource == resource })
}

// hasMessage reports whether the resource has a warning or an error whose title begins with title.
func (r Run) hasMessage(resource, title string) bool {
	return slices.ContainsFunc(r.messages(), func(m Message) bool { return m.Resource == resource && strings.HasPrefix(m.Title, title) })
}

// planFailed reports whether the plan has an error, in which case nothing was applied.
func (r Run) planFailed() bool {
	return slices.ContainsFunc(r.Planned, func(m Message) bool { return m.Error })
}

// outcome summarizes the run in one line, for the test log.
func (r Run) outcome() string {
	if r.Killed {
		return "killed"
	}
	for _, m := range r.errors() {
		line, _, _ := strings.Cut(m.Text, "\n")
		return m.Title + ": " + line
	}
	return "complete"
}

// String returns all messages.
func (r Run) String() string { return textOf(r.messages()) }

func textOf(messages []Message) string {
	var all []string
	for _, m := range messages {
		all = append(all, m.Title+": "+m.Text)
	}
	return strings.Join(all, "\n")
}
