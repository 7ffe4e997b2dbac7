package main

import (
	"go/parser"
	"go/token"
	"reflect"
	"testing"
)

func TestPackedStatementsAreFound(t *testing.T) {
	for code, want := range map[string]string{
		"if a.b = f(); a.b {}":        fieldInHeader,
		"if m[k], err = f(); ok {}":   fieldInHeader,
		"switch a.b = f(); {}":        fieldInHeader,
		"a, b, c = 1, 2, 3":           manyAssigned,
		"_ = a || b && c":             mixedCondition,
		"if err = f(); err != nil {}": "",
		"a, b, c := f()":              "",
		"a, b = b, a":                 "",
		"_ = a || (b && c)":           "",
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p\nfunc _() {"+code+"}", 0)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, f := range findPacked(file) {
			got += f.advice
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", code, got, want)
		}
	}
}

func TestOnlyAddedLinesCount(t *testing.T) {
	const patch = "--- a/x.go\n+++ b/x.go\n@@ -3,3 +3,3 @@\n same\n-old\n+new\n same\n--- a/gone.go\n+++ /dev/null\n@@ -1 +0,0 @@\n-old\n"
	if got, want := addedLines(patch), (map[string]map[int]bool{"x.go": {4: true}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
