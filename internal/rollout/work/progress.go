package work

import (
	"regexp"
	"strings"
)

var (
	// stepCount matches "step 30 of 33", "[30/33]" and "91%".
	stepCount = regexp.MustCompile(`(?:^|[\s\[(])(\d{1,12})(?:(?: of | ?/ ?)(\d{1,12})(?:$|[\s\]):,]|\.+(?:\s|$))|(?:\.\d+)? ?%)`)
	colours   = regexp.MustCompile(`\x1b\[[0-9;?]*[A-Za-z]`)
	// repetition matches the lines of a program that counts its attempts.
	repetition = regexp.MustCompile(`(?i)retr(y|ies)|attempt|\btr(y|ies|ying)\b|wait|\berror\b|failed to|refused`)
)

// latestLines is how much of an output may have the latest count.
const latestLines = 50

// progress has the highest step that an instance has logged of each total.
type progress map[countKey]int64

type countKey struct {
	instance string
	total    int64
}

// advances reports whether an instance has logged a further step since the last call. A migration may write little, but often counts its steps.
// Other new output doesn't count, because a broken version keeps logging too.
func (p progress) advances(instance, output string) bool {
	lines := strings.FieldsFunc(output, func(r rune) bool { return r == '\n' || r == '\r' }) // a progress bar redraws its line
	highest := progress{}
	for _, line := range lines[max(len(lines)-latestLines, 0):] {
		line = colours.ReplaceAllString(line, "")
		match := stepCount.FindStringSubmatch(line)
		if match == nil || repetition.MatchString(line) {
			continue
		}

		key := countKey{instance, 100}
		if match[2] != "" {
			key.total = number(match[2])
		}
		if step := number(match[1]); step <= key.total {
			highest[key] = max(highest[key], step)
		}
	}

	hasAdvanced := false
	for key, step := range highest {
		earlier, isKnown := p[key]
		hasAdvanced = hasAdvanced || (isKnown && step > earlier)
		p[key] = max(earlier, step)
	}
	return hasAdvanced
}
