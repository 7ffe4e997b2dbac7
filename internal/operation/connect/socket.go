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

func (s *Settings) takeSocket(found socket) {
	s.Address = "unix://" + found.path
	s.Project = cmp.Or(s.Project, found.project)
}

// cliSocket returns the socket that the Incus CLI would use for a remote. named is the remote's own path, if it has one.
func cliSocket(named string) socket {
	if file := cmp.Or(named, os.Getenv("INCUS_SOCKET")); file != "" {
		return socket{path: file}
	}
	if dir := os.Getenv("INCUS_DIR"); dir != "" {
		return socketIn(dir)
	}
	return packagedSocket()
}

// packagedSocket returns the socket of an Incus that was installed from a package. Fedora and RHEL have it in /run.
func packagedSocket() socket { return socketIn("/run/incus", path.Dir(incus.DefaultSocket)) }

// socketIn returns the socket in the first folder that has one, or else in the last. Members of the group incus can't use that of the
// administrators, and have another one.
func socketIn(dirs ...string) socket {
	var admin string
	for _, dir := range dirs {
		admin = path.Join(dir, "unix.socket")
		if existing(admin) != "" {
			break
		}
	}
	if user := admin + ".user"; !writable(admin) && writable(user) {
		return socket{path: user, project: fmt.Sprintf("user-%d", os.Geteuid())}
	}
	return socket{path: admin}
}
