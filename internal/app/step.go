package app

// The log of an apply has many lines. With one of these fields, a line is also a step that `homelabops apply` shows.
const (
	LogStep     = "step"     // the words for the user; empty for the message itself
	LogProgress = "progress" // it repeats while something takes long
)

// IsStep returns the fields of a line that a user sees as it is.
func IsStep() map[string]any { return Step("") }

// Step returns the fields of a line that a user sees in other words.
func Step(words string) map[string]any { return map[string]any{LogStep: words} }

// IsProgress returns the fields of a line that a user sees only after a silence.
func IsProgress() map[string]any { return map[string]any{LogStep: "", LogProgress: true} }
