//go:build lab

package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

const requiredProviders = `terraform {
  required_providers {
    homelabops = { source = "homelabops/homelabops" }
  }
}
`

// The tests don't download lxc/incus, so they remove its resources and replace references to them.
var (
	otherBlocks    = regexp.MustCompile(`(?ms)^(terraform|resource "incus_\w+" "\w+") \{\n.*?^\}\n`)
	otherReference = regexp.MustCompile(`\bincus_\w+\.(\w+)\.name\b`)
)

// TestSmokeCodeBlocksAreValid validates each code block that is marked "terraform". Blocks marked "hcl" are fragments, so it checks only their syntax.
func TestSmokeCodeBlocksAreValid(t *testing.T) {
	built, err := terraform.Shared(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range pages(t) {
		for _, block := range codeBlock.FindAllStringSubmatch(read(t, page), -1) {
			language, code := block[1], block[2]
			if language != "terraform" && language != "hcl" {
				continue
			}
			t.Run(language+"/"+page, func(t *testing.T) {
				t.Parallel()
				w := built.In(t.TempDir())
				run := func(command string) {
					if out, err := w.Run(t.Context(), command, "-no-color"); err != nil || out.Code != 0 {
						t.Fatalf("%s: %v\n%s\n%s", command, err, out.Text, code)
					}
				}
				if err := w.Write("main.tf", otherReference.ReplaceAllString(otherBlocks.ReplaceAllString(code, ""), `"$1"`)+requiredProviders); err != nil {
					t.Fatal(err)
				}
				if language == "hcl" {
					run("fmt")
					return
				}
				if strings.Contains(code, `"./modules/`) {
					if err := os.CopyFS(filepath.Join(w.Dir, "modules"), os.DirFS(root+"/examples/modules")); err != nil {
						t.Fatal(err)
					}
					run("get")
				}
				run("validate")
			})
		}
	}
}
