// Package binary carries the builds of the agent, which tools/launcher makes before the provider is compiled.
package binary

import (
	"embed"

	launcher "github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
)

//go:embed built
var built embed.FS

var builds = launcher.Packed{Files: built, Name: "agent", What: "backup agent"}

// For returns the agent for an architecture of Incus.
func For(architecture string) (launcher.Program, error) { return builds.For(architecture) }
