package typepage_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/typepage"
)

func TestPageOfTheTypesIsUpToDate(t *testing.T) {
	const root = "../../.."
	types, err := provider.Types()
	if err != nil {
		t.Fatal(err)
	}
	want, err := typepage.All(types, root)
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join(root, "templates", "guides", typepage.FileName))
	if err != nil || string(got) != want {
		t.Errorf("%s isn't up to date: run go generate ./internal/provider/typepage (%v)\n%s", typepage.FileName, err, cmp.Diff(string(got), want))
	}
}
