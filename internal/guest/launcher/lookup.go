//go:build linux

package main

import (
	"io"
	"os"
	"os/exec"
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// maxScriptSize is how many bytes of a file are read to inspect it.
const maxScriptSize = 256 << 10

// lookupIn returns a launcher.Lookup, which resolves a word of a command line to a file, and returns the file's path and the beginning of its content.
// Relative paths start at dir. The launcher uses it to inspect the program's start scripts before it decides which process becomes process 1.
func lookupIn(dir string) launcher.Lookup {
	return func(word string, first bool) (string, string) {
		name := word
		if first && !strings.Contains(word, "/") { // a command name, for which a shell searches PATH
			name, _ = exec.LookPath(word)
		} else if !path.IsAbs(word) {
			name = path.Join("/", dir, word)
		}

		if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
			return "", ""
		}
		file, err := os.Open(name)
		if err != nil {
			return "", ""
		}
		defer func() { _ = file.Close() }()

		head, _ := io.ReadAll(io.LimitReader(file, maxScriptSize)) // a read error shows up when the program is started
		return path.Clean(name), string(head)
	}
}
