package renderer

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// ContainerOf returns the command, user and working directory in an instance's configuration. Incus copies these keys from the image to
// each instance, so ContainerOf leaves out values that equal those in image. If the image is unknown, image is nil.
func ContainerOf(config, image map[string]string) (Container, error) {
	var c Container
	command, err := shellquote.Split(config[CommandKey])
	if err != nil {
		return c, fmt.Errorf("%s = %q: %w", CommandKey, config[CommandKey], err)
	}
	if original, _ := shellquote.Split(image[CommandKey]); !slices.Equal(command, original) {
		c.Command = command
	}
	uid, gid := cmp.Or(config["oci.uid"], image["oci.uid"]), cmp.Or(config["oci.gid"], image["oci.gid"])
	if uid != image["oci.uid"] || gid != image["oci.gid"] {
		c.User = strings.TrimSuffix(cmp.Or(uid, "0")+":"+cmp.Or(gid, "0"), ":0")
	}
	if config["oci.cwd"] != image["oci.cwd"] {
		c.WorkingDir = config["oci.cwd"]
	}
	return c, nil
}

// Process is how a container's main process runs. It is zero for a system image. Its JSON is in the hash of a service.
type Process struct {
	UID, GID uint32
	Dir      string
	// Environment has the variables that `incus exec` would get wrong: those that raw.lxc sets to an empty value.
	Environment map[string]string
	Prefix      []string `json:",omitempty"` // precedes each command, if the instance has a launcher
}

// ProcessOf reads the Process from an instance's configuration.
func ProcessOf(config map[string]string) Process {
	uid, _ := strconv.ParseUint(config["oci.uid"], 10, 32) // unset for root
	gid, _ := strconv.ParseUint(config["oci.gid"], 10, 32)
	p := Process{UID: uint32(uid), GID: uint32(gid), Dir: config["oci.cwd"], Environment: emptyVariables(config[SignalKey])}
	if s, launched := launcher.Parse(config[launcher.Key]); launched {
		p.Prefix = []string{launcher.Path, launcher.Exec}
		if s.User != "" { // the launcher needs root to become the user
			p.UID, p.GID = 0, 0
		}
	}
	return p
}

// Differences returns the names of the arguments in which two containers differ.
func (c Container) Differences(other Container) []string {
	var names []string
	a, b := c.Config(), other.Config()
	for _, argument := range [][]string{
		{"command", CommandKey}, {"args"}, {"user", "oci.uid", "oci.gid"}, {"working_dir", "oci.cwd"}, {"stop_signal", SignalKey}, {"extra_hosts"}, {"init"},
		{"stdin_open"}, {"options"},
	} {
		sameKeyless := reflect.DeepEqual(c.Keyless()[argument[0]], other.Keyless()[argument[0]])
		if !sameKeyless || slices.ContainsFunc(argument[1:], func(key string) bool { return a[key] != b[key] }) {
			names = append(names, argument[0])
		}
	}
	return names
}
