// Package binary carries the builds of the agent, which tools/launcher makes before the provider is compiled.
package binary

import (
	"bytes"
	"compress/gzip"
	"embed"
	"fmt"
	"io"

	launcher "github.com/homelabops/terraform-provider-homelabops/internal/launcher/binary"
)

//go:embed built
var built embed.FS

// For returns the agent for an architecture of Incus.
func For(architecture string) (string, error) {
	packed, err := built.ReadFile("built/agent-" + launcher.Builds[architecture] + ".gz")
	if err != nil {
		return "", fmt.Errorf("this build of the provider has no backup agent for %s. `make install` builds it for x86_64 and ARM", architecture)
	}
	unpacked, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return "", err
	}
	content, err := io.ReadAll(unpacked)
	return string(content), err
}
