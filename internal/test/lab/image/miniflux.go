//go:build linux

package image

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// officialMiniflux is like the official image of https://github.com/miniflux/v2, and contains the real program.
func officialMiniflux(tag string) Recipe {
	return Recipe{
		Name: "official-miniflux", Version: tag, Description: "Miniflux like the official image", Module: "miniflux.app/v2@v" + tag,
		Links: map[string]string{"/usr/bin/miniflux": "miniflux.app"},
		Official: &Official{
			Repository: "miniflux/miniflux", Tag: tag, Busybox: true,
			Config: Config{
				Cmd: []string{"/usr/bin/miniflux"}, User: "65534", ExposedPorts: map[string]struct{}{"8080/tcp": {}},
				Env: []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LISTEN_ADDR=0.0.0.0:8080"},
			},
		},
	}
}

// install compiles a Go program into the root file system.
func install(ctx context.Context, root, module string) error {
	command := exec.CommandContext(ctx, "go", "install", "-trimpath", "-ldflags=-s -w", module)
	command.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=", "GOWORK=off", "GOBIN="+filepath.Join(root, "usr/bin"))
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("compile %s: %w: %s", module, err, output)
	}
	return nil
}
