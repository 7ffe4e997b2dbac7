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

const maxScript = 256 << 10

// lookupIn returns the launcher.Lookup for a working directory.
func lookupIn(dir string) launcher.Lookup {
	return func(word string, first bool) (string, string) {
		name := word
		if first && !strings.Contains(word, "/") {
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
		head, _ := io.ReadAll(io.LimitReader(file, maxScript)) // the start of the program reports any error
		return path.Clean(name), string(head)
	}
}
