// Package binary carries the builds of the link, which tools/launcher makes before the provider is compiled.
package binary

import (
	"embed"

	launcher "github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
)

//go:embed built
var built embed.FS

var builds = launcher.Packed{Files: built, Name: "link", What: "link"}

// For returns the link for an architecture of Incus.
func For(architecture string) (launcher.Program, error) { return builds.For(architecture) }
