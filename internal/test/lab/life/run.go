package life

import (
	"slices"
	"strings"
)

// Covered returns the resources that a command applies: its target with those that it depends on, or all.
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

// succeeded returns the names of the resources that a run of the command has applied to the end.
func (c Command) succeeded(run Run) (names []string) {
	if run.Killed || run.refused() {
		return nil
	}
	for _, r := range c.Covered() {
		waited := slices.ContainsFunc(r.After, func(name string) bool { return !slices.Contains(names, name) })
		if !waited && !run.failedFor(r.Name) {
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

func (r Run) warns(resource, title string) bool {
	return slices.ContainsFunc(r.messages(), func(m Message) bool { return m.Resource == resource && strings.HasPrefix(m.Title, title) })
}

// refused reports whether the plan has failed.
func (r Run) refused() bool {
	return slices.ContainsFunc(r.Planned, func(m Message) bool { return m.Error })
}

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
