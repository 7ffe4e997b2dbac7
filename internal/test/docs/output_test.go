package docs

import (
	"regexp"
	"strings"
	"testing"
)

const transcripts = "internal/test/docs/testdata/*.txt"

// varying matches what differs between two runs: digests, IDs, dates, durations, sizes and addresses.
var varying = regexp.MustCompile(`\b[0-9a-f]{8,}\b|\d+(\.\d+)?m?s\b|\d+(\.\d+){3}|\d{4}-\d\d-\d\d|\d\d:\d\d(:\d\d)?|-\d{6}\b|[\d.]+ (Ki|Mi)?B\b`)

// comparableText removes the differences between runs, and the line breaks that Terraform chooses.
func comparableText(text string) string {
	return strings.Join(strings.Fields(varying.ReplaceAllString(text, "_")), " ")
}

// isExcerpt reports whether a transcript has the parts of a block in their order. A line with only "…" separates the parts.
func isExcerpt(block, transcript string) bool {
	rest := comparableText(transcript)
	for _, part := range regexp.MustCompile(`(?m)^ *…$`).Split(block, -1) {
		var found bool
		if _, rest, found = strings.Cut(rest, comparableText(part)); !found {
			return false
		}
	}
	return true
}

// TestOutputIsFromARecordedRun checks each code block that is marked "console". tools/docs/transcripts records the runs.
func TestOutputIsFromARecordedRun(t *testing.T) {
	for _, page := range pages(t) {
		for _, block := range codeBlock.FindAllStringSubmatch(read(t, page), -1) {
			recorded := block[1] != "console"
			for _, file := range files(t, transcripts) {
				recorded = recorded || isExcerpt(block[2], read(t, file))
			}
			if !recorded {
				t.Errorf("%s: no transcript in %s has this output:\n%s", page, transcripts, block[2])
			}
		}
	}
}

func TestAnExcerptKeepsWordsAndOrder(t *testing.T) {
	const transcript = "$ terraform apply\nError: Rolled back\n\nshop was down for\n4.2s.\nDone\n"
	for block, want := range map[string]bool{
		"$ terraform apply\n…\nshop was down for 7s.\n": true,
		"Done\n…\nError: Rolled back\n":                 false,
		"$ terraform apply\nDone\n":                     false,
		"Error: Rollback failed\n":                      false,
	} {
		if got := isExcerpt(block, transcript); got != want {
			t.Errorf("%q: got %t, want %t", block, got, want)
		}
	}
}

func TestTranscriptsNameNothingOfTheTestMachine(t *testing.T) {
	ofTheLab := regexp.MustCompile(`(?i)/tmp/|/bin/test|127\.0\.0\.1:\d+/|official|\blab\b`)
	for _, file := range files(t, transcripts) {
		if found := ofTheLab.FindString(read(t, file)); found != "" {
			t.Errorf("%s contains %q", file, found)
		}
	}
}

func TestTheTutorialHasTheFilesOfTheReadme(t *testing.T) {
	tutorial := read(t, "docs/guides/stacks.md")
	for _, block := range codeBlock.FindAllStringSubmatch(read(t, "README.md"), -1) {
		isFile := block[1] == "yaml" || block[1] == "terraform"
		if isFile && !strings.Contains(tutorial, block[0]) {
			t.Errorf("docs/guides/stacks.md lacks this file of README.md:\n%s", block[2])
		}
	}
}
