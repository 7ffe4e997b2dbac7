package mask

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// This file finds secrets in a text and replaces them with ${NAME}. Besides exact matches, it finds secrets that were cut off by Shorten or wrapped
// over several lines.

// span is the byte range of a secret in a text, together with the secret's name.
type span struct {
	from, to int
	name     string
}

// hide replaces every occurrence of a secret in text with ${NAME}. The keys of spellings are the strings to search for: each secret, and its escaped
// and encoded forms. isOutput is set if text is the output of a program, and not a message of the provider.
func hide(text string, spellings map[string]spelling, isOutput bool) string {
	if len(spellings) == 0 {
		return text
	}

	var spans []span
	ellipses := indexAll(text, ellipsis)
	lines := joinLines(text)
	for value, s := range spellings {
		if s.isCommonWord || (s.isOurWord && !isOutput) {
			spans = append(spans, findAsValue(text, value, s.name)...)
			continue
		}
		spans = append(spans, findComplete(text, value, s)...)
		spans = append(spans, findTruncated(text, ellipses, value, s.name)...)
		spans = append(spans, lines.findWrapped(value, s.name)...)
	}

	// Sort by position, with the longest match first. Overlapping matches are merged into a single replacement.
	slices.SortFunc(spans, func(a, b span) int { return cmp.Or(a.from-b.from, b.to-a.to, cmp.Compare(a.name, b.name)) })

	var out strings.Builder
	copiedUpTo := 0
	for _, s := range spans {
		if s.from >= copiedUpTo {
			out.WriteString(text[copiedUpTo:s.from] + "${" + s.name + "}")
		}
		copiedUpTo = max(copiedUpTo, s.to)
	}
	return out.String() + text[copiedUpTo:]
}

// findComplete returns the complete occurrences of value. Unless s.hideInWords is set, it skips those that are part of a longer word.
func findComplete(text, value string, s spelling) (all []span) {
	isWordCharAt := func(at int) bool {
		return at >= 0 && at < len(text) && (unicode.IsLetter(rune(text[at])) || unicode.IsDigit(rune(text[at])))
	}
	for _, from := range indexAll(text, value) {
		if to := from + len(value); s.hideInWords || (!isWordCharAt(from-1) && !isWordCharAt(to)) {
			all = append(all, span{from, to, s.name})
		}
	}
	return all
}

// beforeValue matches text that typically precedes a value in a program's output, such as PASSWORD=, password:, --password or a quote.
var beforeValue = regexp.MustCompile(`(?i)([=:"']|(\s-+\w+|pass\w*['"]?:?|[\w"]\s?=)\s+)$`)

// findAsValue returns the occurrences of word that look like the value of a setting. It is used for secrets that are also common words.
func findAsValue(text, word, name string) (all []span) {
	const lookBehind = 40 // bytes
	for _, s := range findComplete(text, word, spelling{name: name}) {
		if beforeValue.MatchString(text[max(s.from-lookBehind, 0):s.from]) {
			all = append(all, s)
		}
	}
	return all
}

// findTruncated returns the remains of value in a shortened text: its beginning just before an ellipsis, or its end just after one. ellipses holds
// the positions of the ellipses in text.
func findTruncated(text string, ellipses []int, value, name string) (all []span) {
	for _, at := range ellipses {
		after := at + len(ellipsis)
		for n := minSecretLength; n < len(value) && n <= len(text); n++ {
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

// joinedLines is a text from which the line breaks have been removed.
type joinedLines struct {
	text   string
	breaks []int // the positions in text at which the line breaks were
}

func joinLines(text string) joinedLines {
	j := joinedLines{text: strings.ReplaceAll(text, "\n", "")}
	for breaksBefore, at := range indexAll(text, "\n") {
		j.breaks = append(j.breaks, at-breaksBefore)
	}
	return j
}

// findWrapped returns the occurrences of value even if they continue on the next line, as in the output of base64, which wraps at 76 columns. The
// spans refer to the original text.
func (j joinedLines) findWrapped(value, name string) (all []span) {
	if len(j.breaks) == 0 || len(value) < minPartLength {
		return nil
	}

	original := func(at int) int {
		breaksBefore, _ := slices.BinarySearch(j.breaks, at+1)
		return at + breaksBefore
	}
	for _, from := range indexAll(j.text, value) {
		all = append(all, span{original(from), original(from+len(value)-1) + 1, name})
	}
	return all
}

// indexAll returns the positions of all occurrences of part in text, including overlapping ones.
func indexAll(text, part string) (all []int) {
	for from := 0; ; from++ {
		at := strings.Index(text[from:], part)
		if at < 0 {
			return all
		}
		from += at
		all = append(all, from)
	}
}
