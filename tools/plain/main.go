// Command plain is a linter for "packed" statements, which do several things at once and are hard to read (see rules.go). It only reports lines
// that a patch adds. The patch must already be applied to the working tree:
//
//	go run ./tools/plain PATCH
package main

import (
	"fmt"
	"go/parser"
	"go/token"
	"log"
	"maps"
	"os"
	"slices"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: plain PATCH")
	}

	patch, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}

	added := addedLines(string(patch))
	files := token.NewFileSet()
	found := 0
	for _, name := range slices.Sorted(maps.Keys(added)) {
		file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			log.Fatal(err)
		}
		for _, f := range findPacked(file) {
			at := files.Position(f.node.Pos())
			if added[name][at.Line] {
				fmt.Printf("%s: %s\n", at, f.advice)
				found++
			}
		}
	}
	if found > 0 {
		log.Fatalf("%d packed statements", found)
	}
}
