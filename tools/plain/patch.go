package main

import (
	"regexp"
	"strconv"
	"strings"
)

var hunk = regexp.MustCompile(`^@@ -\S+ \+(\d+)`)

// addedLines returns the numbers of the lines that a unified diff adds, by file.
func addedLines(patch string) map[string]map[int]bool {
	added := map[string]map[int]bool{}
	var (
		file string
		next int
	)
	for line := range strings.Lines(patch) {
		if name, isHeader := strings.CutPrefix(line, "+++ b/"); isHeader {
			file = strings.TrimSpace(name)
			added[file] = map[int]bool{}
			continue
		}
		if match := hunk.FindStringSubmatch(line); match != nil {
			next, _ = strconv.Atoi(match[1]) // it has only digits
			continue
		}
		switch {
		case strings.HasPrefix(line, "+++ "): // a deleted file
		case strings.HasPrefix(line, "+"):
			added[file][next] = true
			next++
		case strings.HasPrefix(line, " "):
			next++
		}
	}
	return added
}
