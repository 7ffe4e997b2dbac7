//go:build linux

package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

func TestWhichFoldersCountAsEmpty(t *testing.T) {
	for entry, hasFiles := range map[string]bool{
		"folder/":                      false,
		launcher.MarkPrefix + "own-1/": false,
		"lost+found/#12":               false,
		"file":                         true,
		"folder/.hidden":               true,
	} {
		top := t.TempDir()
		folder, file := filepath.Split(entry)
		err := os.MkdirAll(filepath.Join(top, folder), 0o755)
		if !strings.HasSuffix(entry, "/") {
			err = errors.Join(err, os.WriteFile(filepath.Join(top, folder, file), nil, 0o644))
		}
		if err != nil {
			t.Fatal(err)
		}

		if got := mayHaveFiles(top); got != hasFiles {
			t.Errorf("with %s, the folder has files: %t", entry, got)
		}
		if mayHaveFiles(filepath.Join(top, "missing")) {
			t.Error("a missing folder has files")
		}
	}
}
