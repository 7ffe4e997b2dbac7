// Package sentence turns error texts into sentences.
package sentence

import "strings"

// Of returns the text of an error as a sentence.
func Of(err error) string {
	text := err.Error()
	if text == "" {
		return text
	}
	return End(strings.ToUpper(text[:1]) + text[1:])
}

// End returns text with a full stop at the end, unless it ends with an indented line of configuration.
func End(text string) string {
	if at := strings.LastIndex(text, "\n"); at >= 0 && strings.HasPrefix(text[at:], "\n  ") && strings.Contains(text[at:], " = ") {
		return text
	}
	return strings.TrimSuffix(text, ".") + "."
}

// Shorten cuts a text of more than limit bytes after a word.
func Shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}

	start := strings.ToValidUTF8(text[:limit], "")
	if end := strings.LastIndex(start, " "); end > 0 {
		start = start[:end]
	}
	return strings.TrimRight(start, ",;:") + " …"
}
