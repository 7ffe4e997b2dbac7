//go:build unix

package compose

import (
	"io/fs"
	"syscall"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// overflowID ends the IDs that each container has.
const overflowID = 65534

func modeOf(info fs.FileInfo) renderer.Mode {
	mode := renderer.Mode{FileMode: info.Mode()}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid < overflowID && stat.Gid < overflowID {
		mode.UID, mode.GID = int(stat.Uid), int(stat.Gid)
	}
	return mode
}
