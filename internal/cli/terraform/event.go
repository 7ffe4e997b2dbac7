package terraform

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Event is one line of Terraform's output with -json.
type Event struct {
	Message      string `json:"@message"`
	Type         string // empty if the line is not JSON
	Diagnostic   Diagnostic
	Hook, Change Action
	Outputs      map[string]Output
}

// Action is an operation on a resource, either planned (Event.Change) or in progress (Event.Hook).
type Action struct {
	Action         actionName
	Resource       struct{ Addr string }
	ElapsedSeconds float64 `json:"elapsed_seconds"`
}

// actionName is what happens to a resource, such as "create". The events of Terraform's actions have an object in its place, which reads as "".
type actionName string

// UnmarshalJSON implements json.Unmarshaler.
func (n *actionName) UnmarshalJSON(text []byte) error {
	_ = json.Unmarshal(text, (*string)(n))
	return nil
}

var ephemeralAddress = regexp.MustCompile(`^(module\.[^.\[]+(\[.*\])?\.)*ephemeral\.`)

// IsChange reports whether the action creates, updates or deletes a resource. Ephemeral resources don't count, although OpenTofu 1.11 plans an action
// to open each of them.
func (a Action) IsChange() bool {
	return !slices.Contains([]actionName{"read", "noop"}, a.Action) && !ephemeralAddress.MatchString(a.Resource.Addr)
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

// Location returns the resource address of the diagnostic, or else its file and line, or else "".
func (d Diagnostic) Location() string {
	if d.Address != "" || d.Range == nil {
		return d.Address
	}
	return fmt.Sprintf("%s:%d", d.Range.Filename, d.Range.Start.Line)
}

// IsError reports whether the event is an error.
func (e Event) IsError() bool { return e.Diagnostic.Severity == "error" }

// ParseEvent parses one line of output. A line that is not a JSON event becomes the Message of an Event without a Type.
func ParseEvent(line []byte) (e Event) {
	if json.Unmarshal(line, &e) != nil || e.Type == "" {
		return Event{Message: strings.TrimSpace(string(line))}
	}
	return e
}

// Events is the output of a command.
type Events []Event

// ParseEvents parses each non-empty line of output.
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

// NonJSONText returns the lines that are not JSON. A remote run prints only such lines.
func (all Events) NonJSONText() string {
	var lines []string
	for _, e := range all {
		if e.Type == "" {
			lines = append(lines, e.Message)
		}
	}
	return strings.Join(lines, "\n")
}

// IsComplete reports whether the events include the summary that ends a plan or an apply.
func (all Events) IsComplete() bool {
	return slices.ContainsFunc(all, func(e Event) bool { return e.Type == "change_summary" })
}

// AreFromOpenTofu reports whether the events come from OpenTofu rather than Terraform.
func (all Events) AreFromOpenTofu() bool {
	return slices.ContainsFunc(all, func(e Event) bool { return e.Type == "version" && strings.HasPrefix(e.Message, "OpenTofu") })
}
