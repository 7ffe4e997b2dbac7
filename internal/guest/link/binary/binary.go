// Package binary embeds the executables of the link program (internal/guest/link) in the provider. The script tools/launcher builds them before the
// provider is compiled.
package binary

import (
	"embed"

	launcher "github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
)

//go:embed built
var built embed.FS

var builds = launcher.Packed{Files: built, Name: "link", What: "link"}

// For returns the link's executable for an Incus architecture, or an error if the provider was built without it.
func For(architecture string) (launcher.Program, error) { return builds.For(architecture) }
