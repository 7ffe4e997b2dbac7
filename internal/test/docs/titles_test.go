package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// quotedTitle matches a title on the page of messages: words in backticks that begin with a capital letter.
var quotedTitle = regexp.MustCompile("`([A-Z][A-Za-z]*[a-z ][^`\n]*)`")

func TestEachTitleInTheManualExists(t *testing.T) {
	const page = "templates/guides/messages.md"
	titles := quotedTitle.FindAllStringSubmatch(read(t, page), -1)
	if len(titles) == 0 {
		t.Fatalf("%s names no title", page)
	}
	inCode := productStrings(t)
	for _, title := range titles {
		if !inCode[title[1]] {
			t.Errorf("%s names %q, but the code has no such title", page, title[1])
		}
	}
}

// productStrings returns the string literals outside tests.
func productStrings(t *testing.T) map[string]bool {
	t.Helper()
	all := map[string]bool{}
	for _, file := range files(t, "internal/*/*.go", "internal/*/*/*.go", "internal/*/*/*/*.go") {
		if strings.HasSuffix(file, "_test.go") || strings.HasPrefix(file, "internal/test/") {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, read(t, file), parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(parsed) {
			literal, ok := node.(*ast.BasicLit)
			if !ok {
				continue
			}
			if text, _ := strconv.Unquote(literal.Value); text != "" {
				all[text] = true
			}
		}
	}
	return all
}
