package connect

import (
	"cmp"
	"fmt"
	"os"
	"path"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// socket is a Unix socket of Incus.
type socket struct {
	path    string
	project string // set if the socket gives access to one project only
}

// applySocket sets the address to the socket, and uses the socket's project as the default project.
func (s *Settings) applySocket(found socket) {
	s.Address = "unix://" + found.path
	s.Project = cmp.Or(s.Project, found.project)
}

// cliSocket returns the socket that the Incus CLI would use for a "unix:" remote. remotePath is the path in the remote's address, and may be empty.
func cliSocket(remotePath string) socket {
	if file := cmp.Or(remotePath, os.Getenv("INCUS_SOCKET")); file != "" {
		return socket{path: file}
	}
	if dir := os.Getenv("INCUS_DIR"); dir != "" {
		return socketIn(dir)
	}
	return packagedSocket()
}

// packagedSocket returns the socket of an Incus that was installed from a package. On Fedora and RHEL, the socket is below /run.
func packagedSocket() socket { return socketIn("/run/incus", path.Dir(incus.DefaultSocket)) }

// socketIn returns the socket in the first of dirs that contains one, or else in the last of dirs. Members of the group incus may not use the
// administrators' socket, so they get the user socket, which is restricted to their own project.
func socketIn(dirs ...string) socket {
	var admin string
	for _, dir := range dirs {
		admin = path.Join(dir, "unix.socket")
		if pathIfExists(admin) != "" {
			break
		}
	}
	if user := admin + ".user"; !writable(admin) && writable(user) {
		return socket{path: user, project: fmt.Sprintf("user-%d", os.Geteuid())}
	}
	return socket{path: admin}
}
