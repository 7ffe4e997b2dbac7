package mask

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// escapes matches the terminal escape sequences of ECMA-48. The three alternatives are sequences with parameters (such as colors), sequences with a
// string (such as a window title), and all others.
var escapes = regexp.MustCompile(`(\x1b\[|\x{9b})[0-?]*[ -/]*[@-~]|(\x1b[\]PX^_]|[\x{90}\x{98}\x{9d}-\x{9f}])[^\a\x1b\x{9c}\n]*|\x1b[ -/]*[0-~]`)

// Plain returns text as valid UTF-8 without escape sequences and control characters, except for line breaks and tabs.
func Plain(text string) string {
	text = strings.ToValidUTF8(text, "�")
	if !strings.ContainsFunc(text, isControl) {
		return text
	}

	return strings.Map(func(r rune) rune {
		if isControl(r) {
			return -1
		}
		return r
	}, escapes.ReplaceAllString(text, ""))
}

// isControl reports whether Plain removes r. That includes the Unicode characters that change the text direction or separate lines.
func isControl(r rune) bool {
	if r < utf8.RuneSelf {
		return unicode.IsControl(r) && r != '\n' && r != '\t'
	}
	return unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// ellipsis marks where a text was shortened.
const ellipsis = "…"

// Shorten limits text to limit bytes by replacing its middle with an ellipsis.
func Shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}

	half := (limit - len(ellipsis)) / 2
	start := strings.ToValidUTF8(text[:half], "")
	end := strings.ToValidUTF8(text[len(text)-half:], "")
	return start + ellipsis + end
}

func shortenLines(text string, limit int) string {
	lines := strings.Split(text, "\n")
	for n, line := range lines {
		lines[n] = Shorten(line, limit)
	}
	return strings.Join(lines, "\n")
}
