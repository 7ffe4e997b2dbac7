package compose

import (
	"io/fs"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// modeOf returns default permissions that work for any user in a container, because Windows has no Unix permissions to copy.
func modeOf(info fs.FileInfo) renderer.Mode {
	if info.IsDir() {
		return renderer.Mode{FileMode: fs.ModeDir | 0o777}
	}
	return renderer.Mode{FileMode: 0o644}
}
