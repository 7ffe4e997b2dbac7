//go:build linux

package image

import (
	"strings"
	"testing"
)

func TestRecipesAreCompleteAndDistinct(t *testing.T) {
	aliases, keys := map[string]bool{}, map[string]bool{}
	for _, recipe := range Recipes() {
		if aliases[recipe.Alias()] || keys[recipe.key()] {
			t.Errorf("%s exists twice", recipe.Alias())
		}
		aliases[recipe.Alias()], keys[recipe.key()] = true, true
		hasService := strings.HasPrefix(recipe.Service, "#!/bin/sh\n") && recipe.StopSignal != ""
		if hasService == recipe.Systemd || recipe.Description == "" {
			t.Errorf("%s needs a description, and either systemd or a service with a stop signal", recipe.Alias())
		}
		if (recipe.Suite == "") != (len(recipe.Packages) == 0) || recipe.Version == "" && recipe.Suite == "" {
			t.Errorf("%s needs a version, or a suite with packages", recipe.Alias())
		}
	}
}

func TestKeyChangesWithTheRecipe(t *testing.T) {
	recipe, err := Find("nginx/bookworm")
	if err != nil {
		t.Fatal(err)
	}
	before := recipe.key()
	if before != recipe.key() {
		t.Error("the key of a recipe isn't stable")
	}
	recipe.Service += "# changed\n"
	if before == recipe.key() {
		t.Error("the key doesn't depend on the service")
	}
}

func TestFindListsKnownImages(t *testing.T) {
	_, err := Find("web/9.9.9")
	if err == nil || !strings.Contains(err.Error(), "web/1.0.0") {
		t.Errorf("got %v", err)
	}
}

func TestMetadataContainsTheProperties(t *testing.T) {
	recipe, err := Find("nginx/trixie")
	if err != nil {
		t.Fatal(err)
	}
	text := metadata(recipe, "1.26.3")
	for _, line := range []string{`version: "1.26.3"`, `release: "trixie"`, `os: "debian"`, `serial: "` + recipe.key() + `"`, "architecture: "} {
		if !strings.Contains(text, line) {
			t.Errorf("%q isn't in\n%s", line, text)
		}
	}
}
