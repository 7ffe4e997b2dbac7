// Package providertest tests the provider without the Terraform CLI or a real server. A World holds a provider and an in-memory Incus, and a
// TestResource sends the provider the requests that Terraform would send to plan, apply and refresh one resource.
//
// The package also contains the fixtures and assertions that several test packages share. The main fixture is Shop, a Compose stack with the services
// web, cron and db.
package providertest

import (
	"errors"
	"log"
	"os"
	"runtime/debug"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
)

// Main is the TestMain of the packages that use this one. It changes the working directory to folder, which must be the directory of package provider,
// because the recorded states refer to files in its testdata by relative paths.
func Main(m *testing.M, folder string) {
	debug.SetGCPercent(-1) // collecting garbage only at the memory limit saves a third of the CPU time
	debug.SetMemoryLimit(1 << 30)
	binary.UsePlaceholders()

	// The tests get the notices about ordinary updates, as the command does.
	if err := errors.Join(os.Chdir(folder), os.Setenv(app.DescribeVariable, "1")); err != nil {
		log.Fatal(err)
	}
	m.Run()
}
