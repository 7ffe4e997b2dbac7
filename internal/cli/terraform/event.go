package terraform

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Event is a line of Terraform's output with -json.
type Event struct {
	Message      string `json:"@message"`
	Type         string // empty for a line that is no JSON
	Diagnostic   Diagnostic
	Hook, Change Action
	Outputs      map[string]Output
}

// Action is planned or done for a resource.
type Action struct {
	Action   string
	Resource struct{ Addr string }
	Seconds  float64 `json:"elapsed_seconds"`
}

var ephemeral = regexp.MustCompile(`^(module\.[^.\[]+(\[.*\])?\.)*ephemeral\.`)

// Changes reports whether it creates, changes or deletes something. OpenTofu 1.11 also plans to open each ephemeral resource.
func (a Action) Changes() bool {
	return !slices.Contains([]string{"read", "noop"}, a.Action) && !ephemeral.MatchString(a.Resource.Addr)
}

// Output is an output of the root module.
type Output struct {
	Sensitive bool
	Value     json.RawMessage
}

// Diagnostic is an error or a warning.
type Diagnostic struct {
	Severity, Address, Summary, Detail string
	Range                              *struct {
		Filename string
		Start    struct{ Line int }
	}
}

// Place returns the resource of a diagnostic, or else its file and line; empty for neither.
func (d Diagnostic) Place() string {
	if d.Address != "" || d.Range == nil {
		return d.Address
	}
	return fmt.Sprintf("%s:%d", d.Range.Filename, d.Range.Start.Line)
}

// IsError reports whether the event is an error.
func (e Event) IsError() bool { return e.Diagnostic.Severity == "error" }

// ParseEvent reads a line. If that is no JSON, it becomes the Message.
func ParseEvent(line []byte) (e Event) {
	if json.Unmarshal(line, &e) != nil || e.Type == "" {
		return Event{Message: strings.TrimSpace(string(line))}
	}
	return e
}

// Events is the output of a command.
type Events []Event

// ParseEvents reads all lines but the empty ones.
func ParseEvents(output []byte) (all Events) {
	for line := range bytes.Lines(output) {
		if len(bytes.TrimSpace(line)) > 0 {
			all = append(all, ParseEvent(line))
		}
	}
	return all
}

// Diagnostics returns the errors and warnings.
func (all Events) Diagnostics() (found []Diagnostic) {
	for _, e := range all {
		if e.Type == "diagnostic" {
			found = append(found, e.Diagnostic)
		}
	}
	return found
}

// Text returns the lines that are no JSON. A remote run prints nothing else.
func (all Events) Text() string {
	var lines []string
	for _, e := range all {
		if e.Type == "" {
			lines = append(lines, e.Message)
		}
	}
	return strings.Join(lines, "\n")
}

// IsComplete reports whether a plan or an apply has come to its end, and has said so in JSON.
func (all Events) IsComplete() bool {
	return slices.ContainsFunc(all, func(e Event) bool { return e.Type == "change_summary" })
}

// AreOfOpenTofu reports whether OpenTofu has printed the events.
func (all Events) AreOfOpenTofu() bool {
	return slices.ContainsFunc(all, func(e Event) bool { return e.Type == "version" && strings.HasPrefix(e.Message, "OpenTofu") })
}
