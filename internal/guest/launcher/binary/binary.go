// Package binary carries the builds of the launcher, which tools/launcher makes before the provider is compiled.
package binary

import (
	"embed"
	"sync"
)

//go:embed built
var built embed.FS

// Builds has Go's name for each architecture of Incus.
var Builds = map[string]string{
	"x86_64": "amd64", "i686": "386", "aarch64": "arm64", "armv6l": "arm", "armv7l": "arm", "armv8l": "arm", "riscv64": "riscv64",
}

var loaded sync.Map // all instances share one copy

// For returns the launcher for an architecture of Incus; empty if the provider has none.
func For(architecture string) string {
	if placeholders {
		return placeholder("launcher", architecture)
	}
	read, _ := loaded.LoadOrStore(architecture, sync.OnceValue(func() string {
		content, _ := built.ReadFile("built/launcher-" + Builds[architecture])
		return string(content)
	}))
	return read.(func() string)()
}
