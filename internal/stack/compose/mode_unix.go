//go:build unix

package compose

import (
	"io/fs"
	"syscall"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// overflowID is the ID of the user nobody. All lower user and group IDs exist in every container.
const overflowID = 65534

// modeOf returns the permissions and owner of a local file. The owner is root if a container may lack the file's user or group ID.
func modeOf(info fs.FileInfo) renderer.Mode {
	mode := renderer.Mode{FileMode: info.Mode()}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid < overflowID && stat.Gid < overflowID {
		mode.UID, mode.GID = int(stat.Uid), int(stat.Gid)
	}
	return mode
}
