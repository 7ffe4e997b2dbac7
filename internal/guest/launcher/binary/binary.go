// Package binary embeds the launcher's executables in the provider. The script tools/launcher builds them before the provider is compiled.
package binary

import (
	"embed"
	"sync"
)

//go:embed built
var built embed.FS

// Builds maps Incus's architecture names to GOARCH values.
var Builds = map[string]string{
	"x86_64": "amd64", "i686": "386", "aarch64": "arm64", "armv6l": "arm", "armv7l": "arm", "armv8l": "arm", "riscv64": "riscv64",
}

// loaded caches the executables by architecture, so that all instances share one copy in memory.
var loaded sync.Map

// For returns the launcher's executable for an Incus architecture, or "" if the provider was built without it.
func For(architecture string) string {
	if usesPlaceholders { // only in tests
		return placeholder("launcher", architecture)
	}
	read, _ := loaded.LoadOrStore(architecture, sync.OnceValue(func() string {
		content, _ := built.ReadFile("built/launcher-" + Builds[architecture])
		return string(content)
	}))
	return read.(func() string)()
}
