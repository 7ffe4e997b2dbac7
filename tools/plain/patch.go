package main

import (
	"regexp"
	"strconv"
	"strings"
)

// hunkHeader matches the header of a hunk and captures the number of its first line in the new file.
var hunkHeader = regexp.MustCompile(`^@@ -\S+ \+(\d+)`)

// addedLines returns the numbers of the lines that a unified diff adds, by file.
func addedLines(patch string) map[string]map[int]bool {
	added := map[string]map[int]bool{}
	var (
		file       string
		lineNumber int
	)
	for line := range strings.Lines(patch) {
		if name, isHeader := strings.CutPrefix(line, "+++ b/"); isHeader {
			file = strings.TrimSpace(name)
			added[file] = map[int]bool{}
			continue
		}
		if match := hunkHeader.FindStringSubmatch(line); match != nil {
			lineNumber, _ = strconv.Atoi(match[1]) // the pattern only matches digits
			continue
		}
		switch {
		case strings.HasPrefix(line, "+++ "): // the header of a deleted file, "+++ /dev/null"
		case strings.HasPrefix(line, "+"):
			added[file][lineNumber] = true
			lineNumber++
		case strings.HasPrefix(line, " "):
			lineNumber++
		}
	}
	return added
}
