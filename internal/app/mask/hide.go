package mask

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// span is the place of a secret in a text.
type span struct {
	from, to int
	name     string
}

// hide replaces each spelling in a text with its name.
func hide(text string, spellings map[string]spelling) string {
	if len(spellings) == 0 {
		return text
	}

	var spans []span
	cuts := places(text, ellipsis)
	lines := joinLines(text)
	for value, s := range spellings {
		if s.isCommon {
			spans = append(spans, assigned(text, value, s.name)...)
			continue
		}
		spans = append(spans, whole(text, value, s)...)
		spans = append(spans, cutOff(text, cuts, value, s.name)...)
		spans = append(spans, lines.wrapped(value, s.name)...)
	}
	slices.SortFunc(spans, func(a, b span) int { return cmp.Or(a.from-b.from, b.to-a.to, cmp.Compare(a.name, b.name)) })

	var out strings.Builder
	done := 0
	for _, s := range spans {
		if s.from >= done {
			out.WriteString(text[done:s.from] + "${" + s.name + "}")
		}
		done = max(done, s.to)
	}
	return out.String() + text[done:]
}

func whole(text, value string, s spelling) (all []span) {
	inWord := func(at int) bool {
		return at >= 0 && at < len(text) && (unicode.IsLetter(rune(text[at])) || unicode.IsDigit(rune(text[at])))
	}
	for _, from := range places(text, value) {
		if to := from + len(value); s.inWords || (!inWord(from-1) && !inWord(to)) {
			all = append(all, span{from, to, s.name})
		}
	}
	return all
}

// beforeValue matches the end of a text after which a program prints a value, such as PASSWORD=, password:, --password or a quote.
var beforeValue = regexp.MustCompile(`(?i)([=:"']|(\s-+\w+|pass\w*['"]?:?|[\w"]\s?=)\s+)$`)

// assigned finds a word where it is a value.
func assigned(text, word, name string) (all []span) {
	for _, s := range whole(text, word, spelling{name: name}) {
		if beforeValue.MatchString(text[max(s.from-40, 0):s.from]) {
			all = append(all, s)
		}
	}
	return all
}

// cutOff finds the start of a value before an ellipsis, and its end after one.
func cutOff(text string, cuts []int, value, name string) (all []span) {
	for _, at := range cuts {
		after := at + len(ellipsis)
		for n := minValue; n < len(value) && n <= len(text); n++ {
			if strings.HasSuffix(text[:at], value[:n]) {
				all = append(all, span{at - n, at, name})
			}
			if strings.HasPrefix(text[after:], value[len(value)-n:]) {
				all = append(all, span{after, after + n, name})
			}
		}
	}
	return all
}

// joined is a text without its line breaks.
type joined struct {
	text   string
	breaks []int // where they were, as positions in text
}

func joinLines(text string) joined {
	j := joined{text: strings.ReplaceAll(text, "\n", "")}
	for earlier, at := range places(text, "\n") {
		j.breaks = append(j.breaks, at-earlier)
	}
	return j
}

// wrapped finds a value that goes on in the next line, as the command base64 prints it after 76 columns.
func (j joined) wrapped(value, name string) (all []span) {
	if len(j.breaks) == 0 || len(value) < minPart {
		return nil
	}

	original := func(at int) int {
		breaksBefore, _ := slices.BinarySearch(j.breaks, at+1)
		return at + breaksBefore
	}
	for _, from := range places(j.text, value) {
		all = append(all, span{original(from), original(from+len(value)-1) + 1, name})
	}
	return all
}

func places(text, part string) (all []int) {
	for from := 0; ; from++ {
		at := strings.Index(text[from:], part)
		if at < 0 {
			return all
		}
		from += at
		all = append(all, from)
	}
}
