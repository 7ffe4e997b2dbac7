// Package internal contains the provider. Its test checks that packages import each other in one direction only.
package internal

import (
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/homelabops/terraform-provider-homelabops/internal/"

// layers are the folders of internal. Each imports only those after it.
var layers = []string{"cli", "provider", "operation", "stack", "rollout", "guest", "server", "renderer", "registry", "incus", "app"}

func TestImportDirections(t *testing.T) {
	checked := 0
	err := filepath.WalkDir(".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return err
		}
		from := path.Dir(filepath.ToSlash(file))
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		for _, spec := range parsed.Imports {
			imported, _ := strconv.Unquote(spec.Path.Value)
			to, ours := strings.CutPrefix(imported, module)
			if !ours || to == from {
				continue
			}
			checked++
			if !allowed(from, to) {
				t.Errorf("%s must not import %s (see ARCHITECTURE.md)", file, to)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if checked == 0 {
		t.Error("no imports were found")
	}
}

func allowed(from, to string) bool {
	switch {
	case isForTests(from):
		return true
	case isForTests(to):
		return false
	case isAppType(from) && isAppType(to):
		return false
	}
	return layerOf(from) >= 0 && layerOf(from) <= layerOf(to)
}

func layerOf(pkg string) int {
	folder, _, _ := strings.Cut(pkg, "/")
	return slices.Index(layers, folder)
}

func isForTests(pkg string) bool {
	return strings.HasPrefix(pkg, "test/") || strings.HasSuffix(pkg, "test")
}

func isAppType(pkg string) bool { return strings.HasPrefix(pkg, "renderer/types/") }
