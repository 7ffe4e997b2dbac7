// Command prose checks this project's texts for words to avoid, and prints a replacement for each. `make lint` runs it.
//
//	go run ./tools/prose [folder or file ...]
package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
)

// words are patterns of wrong words and their replacements. Patterns ignore case, except for parts with (?-i).
var words = []struct{ pattern, instead string }{
	{`roll-outs?`, `rollout`},
	{`mend(s|ed|ing)?`, `fix`},
	{`anew`, `again, recreate`},
	{`to be had`, `available`},
	{`(bear|bears|borne)`, `tolerate`},
	{`(is|are|was|were|be|been) away`, `offline`},
	{`(?-i:Where) (a|an|the|any|no|it|they|that|nothing)`, `If`},
	{`(?-i:One) (that|which|who)`, `name the subject: an instance that`},
	{`(a|one|single) \w+ only can`, `only one ... can`},
	{`another \w+ is another`, `Changing this forces a new resource to be created.`},
}

// skipped contains path prefixes of files that aren't checked.
var skipped = []string{
	"docs/",        // generated from files that are checked
	"tools/prose/", // contains the list of words
	"LICENSE",
}

func main() {
	list := exec.Command("git", append([]string{"ls-files", "-z", "--cached", "--others", "--exclude-standard", "--"}, os.Args[1:]...)...)
	list.Stderr = os.Stderr
	files, err := list.Output()
	if err != nil {
		fmt.Fprintln(os.Stderr, "prose: could not list the files:", err)
		os.Exit(2)
	}
	patterns := make([]*regexp.Regexp, len(words))
	for i, w := range words {
		// Phrases may continue on the next line of a comment or in the next string.
		patterns[i] = regexp.MustCompile(`(?i)\b` + strings.ReplaceAll(w.pattern, " ", `[\s/#"+]+`) + `\b`)
	}
	found := 0
	for _, file := range strings.Split(strings.Trim(string(files), "\x00"), "\x00") {
		text, err := os.ReadFile(file)
		if err != nil || skip(file) {
			continue // git also lists deleted files
		}
		for i, pattern := range patterns {
			for _, at := range pattern.FindAllIndex(text, -1) {
				line := 1 + bytes.Count(text[:at[0]], []byte("\n"))
				fmt.Printf("%s:%d: %q: write %q\n", file, line, bytes.Join(bytes.Fields(text[at[0]:at[1]]), []byte(" ")), words[i].instead)
				found++
			}
		}
	}
	if found > 0 {
		fmt.Printf("%d words to replace; tools/prose/main.go has the list\n", found)
		os.Exit(1)
	}
}

func skip(file string) bool {
	for _, prefix := range skipped {
		if strings.HasPrefix(file, prefix) {
			return true
		}
	}
	return false
}
