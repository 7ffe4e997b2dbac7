package mask

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// escapes matches the control sequences of ECMA-48: those with parameters, those with a text such as a window's title, and all others.
var escapes = regexp.MustCompile(`(\x1b\[|\x{9b})[0-?]*[ -/]*[@-~]|(\x1b[\]PX^_]|[\x{90}\x{98}\x{9d}-\x{9f}])[^\a\x1b\x{9c}\n]*|\x1b[ -/]*[0-~]`)

// Plain returns a text without anything that a terminal would obey, except line breaks and tabs.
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

func isControl(r rune) bool {
	if r < utf8.RuneSelf {
		return unicode.IsControl(r) && r != '\n' && r != '\t'
	}
	return unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// ellipsis marks where a text was shortened.
const ellipsis = "…"

// Shorten leaves out the middle of a text that has more bytes than the limit.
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
