// Package providertest plays Terraform's part against the provider and a simulated server. It also has the fixtures that several packages
// of scenarios share.
package providertest

import (
	"log"
	"os"
	"runtime/debug"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
)

// Main runs the tests of a package. folder is the path of package provider, because the recorded states name files in its testdata.
func Main(m *testing.M, folder string) {
	debug.SetGCPercent(-1) // with the limit, this saves a third of the CPU time
	debug.SetMemoryLimit(1 << 30)
	binary.UsePlaceholders()

	if err := os.Chdir(folder); err != nil {
		log.Fatal(err)
	}
	m.Run()
}
