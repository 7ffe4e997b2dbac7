// Package binary embeds the compiled agent, one build for each architecture. tools/launcher creates the builds before the provider is compiled.
package binary

import (
	"embed"

	launcher "github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
)

//go:embed built
var built embed.FS

// builds reuses the code that unpacks the launcher, the provider's other embedded program.
var builds = launcher.Packed{Files: built, Name: "agent", What: "backup agent"}

// For returns the agent's build for an architecture, given by its Incus name.
func For(architecture string) (launcher.Program, error) { return builds.For(architecture) }
