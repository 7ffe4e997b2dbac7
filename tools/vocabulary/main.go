// Command vocabulary prints the words of the provider's own messages, for package mask. Its argument is the folder internal.
package main

import (
	"fmt"
	"go/scanner"
	"go/token"
	"io/fs"
	"log"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

var (
	notInProduct = regexp.MustCompile(`_test\.go$|test/`)
	word         = regexp.MustCompile(`[a-z]{3,}`)
)

func main() {
	source, words := os.DirFS(os.Args[1]), map[string]bool{}
	err := fs.WalkDir(source, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || notInProduct.MatchString(name) {
			return err
		}
		code, err := fs.ReadFile(source, name)
		for _, w := range wordsIn(code) {
			words[w] = true
		}
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(strings.Join(slices.Sorted(maps.Keys(words)), "\n"))
}

// wordsIn returns the words of the strings that look like text. Raw strings are scripts and patterns.
func wordsIn(code []byte) (all []string) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(code)), code, nil, 0)
	for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
		if kind == token.STRING && text[0] == '"' && strings.Contains(text, " ") {
			all = append(all, word.FindAllString(strings.ToLower(strings.ReplaceAll(text, `\n`, " ")), -1)...)
		}
	}
	return all
}
