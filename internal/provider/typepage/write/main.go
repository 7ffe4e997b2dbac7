// Command write writes the page of the App types to templates/guides. `go generate` runs it.
package main

import (
	"log"
	"os"
	"path/filepath"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/typepage"
)

func main() {
	if err := run("../../.."); err != nil {
		log.Fatal(err)
	}
}

func run(root string) error {
	types, err := provider.Types()
	if err != nil {
		return err
	}
	page, err := typepage.All(types, root)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(root, "templates", "guides", typepage.FileName), []byte(page), 0o644)
}
