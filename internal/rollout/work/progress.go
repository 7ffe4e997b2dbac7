package work

import (
	"regexp"
	"strings"
)

// This file detects progress in an instance's log. A migration may write little data, but it often logs a step counter or a percentage. Other new output
// doesn't count as progress, because a broken version keeps logging too.

var (
	// stepCount matches "step 30 of 33", "[30/33]" and "91%". Group 1 is the step, and group 2 the total, which is empty for a percentage.
	stepCount = regexp.MustCompile(`(?:^|[\s\[(])(\d{1,12})(?:(?: of | ?/ ?)(\d{1,12})(?:$|[\s\]):,]|\.+(?:\s|$))|(?:\.\d+)? ?%)`)
	// ansiEscape matches terminal escape sequences, such as colours.
	ansiEscape = regexp.MustCompile(`\x1b\[[0-9;?]*[A-Za-z]`)
	// retryLine matches lines about retries and errors, in which a rising number counts attempts rather than progress.
	retryLine = regexp.MustCompile(`(?i)retr(y|ies)|attempt|\btr(y|ies|ying)\b|wait|\berror\b|failed to|refused`)
)

// latestLines is the number of lines at the end of the output that are searched for step counters.
const latestLines = 50

// stepCounters holds the highest step that has been logged for each counter.
type stepCounters map[counterKey]int64

// counterKey identifies a step counter by its instance and its total, such as 33 in "step 30 of 33". Percentages have the total 100.
type counterKey struct {
	instance string
	total    int64
}

// advances records the step counters in an instance's output, and reports whether any of them is higher than in an earlier call. A counter that appears
// for the first time is not progress yet.
func (p stepCounters) advances(instance, output string) bool {
	lines := strings.FieldsFunc(output, func(r rune) bool { return r == '\n' || r == '\r' }) // a progress bar redraws its line
	highest := stepCounters{}
	for _, line := range lines[max(len(lines)-latestLines, 0):] {
		line = ansiEscape.ReplaceAllString(line, "")
		match := stepCount.FindStringSubmatch(line)
		if match == nil || retryLine.MatchString(line) {
			continue
		}

		key := counterKey{instance, 100}
		if match[2] != "" {
			key.total = parseInt(match[2])
		}
		if step := parseInt(match[1]); step <= key.total {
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
