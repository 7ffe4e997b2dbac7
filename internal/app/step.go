package app

// An apply writes many log lines, and `homelabops apply` shows only a few of them to the user, as steps. The provider selects these lines with the
// structured log fields in this file.

// Names of the log fields.
const (
	LogStep     = "step"     // marks a step; the value is the text to show, or empty to show the log message itself
	LogProgress = "progress" // marks a step that is logged repeatedly during a long operation
)

// StepLogFields returns the log fields for a step that is shown with its log message.
func StepLogFields() map[string]any { return Step("") }

// Step returns the log fields for a step that is shown with the given text instead of its log message.
func Step(text string) map[string]any { return map[string]any{LogStep: text} }

// ProgressLogFields returns the log fields for a progress message, which is shown only if no other step has been shown for a while.
func ProgressLogFields() map[string]any { return map[string]any{LogStep: "", LogProgress: true} }
