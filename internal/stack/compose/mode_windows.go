package compose

import (
	"io/fs"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// modeOf returns modes with which any user of a container can work. Windows has none to copy.
func modeOf(info fs.FileInfo) renderer.Mode {
	if info.IsDir() {
		return renderer.Mode{FileMode: fs.ModeDir | 0o777}
	}
	return renderer.Mode{FileMode: 0o644}
}
