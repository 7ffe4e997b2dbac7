package internal

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// go test passes if a pattern matches nothing, so a renamed test would leave its suite without a word.
func TestEachRealTestIsInASuiteAndTheGateIsShort(t *testing.T) {
	all := realTests(t)
	inASuite := regexp.MustCompile(`^Test(Smoke|Lab|Official|CurrentTerraform|Torture|OnHost|Public|Main$)`)
	for _, name := range all {
		if !inASuite.MatchString(name) {
			t.Errorf("no suite runs %s: its name has to match %s", name, inASuite)
		}
	}

	text, err := os.ReadFile("../tools/gate.txt")
	if err != nil {
		t.Fatal(err)
	}
	lines := regexp.MustCompile(`(?m)^[^#\n].*`).FindAllString(string(text), -1)
	if len(lines) > 60 {
		t.Errorf("the gate has %d real tests, and may have 60", len(lines))
	}
	valid := regexp.MustCompile(`^((test|check|current) +7 +\w+ +\S+|check +6 +\w+)$`)
	for _, line := range lines {
		if !valid.MatchString(line) || !slices.Contains(all, strings.Fields(line)[2]) {
			t.Errorf("this line of the gate runs no test: %s", line)
		}
	}
}

func realTests(t *testing.T) (names []string) {
	t.Helper()
	function := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		if !strings.HasPrefix(string(text), "//go:build lab") {
			return err
		}
		for _, match := range function.FindAllStringSubmatch(string(text), -1) {
			names = append(names, match[1])
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}
