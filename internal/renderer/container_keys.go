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

// This file reads the settings of a container's main process back from the Incus configuration of an existing instance, and compares such settings.

// ContainerOf returns the command, user and working directory with which an instance overrides its image. Incus copies these keys from the image into each
// instance's config, so ContainerOf leaves out the values that equal those in image. Pass a nil image if the image is unknown.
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

// Process describes how to run a command in an instance in the same way as the container's main process. It is zero for a system image. Its JSON encoding
// is part of a service's hash, so changing the encoding would replace instances.
type Process struct {
	UID, GID uint32
	Dir      string
	// Environment is always nil, but its name is in those hashes.
	Environment map[string]string
	Prefix      []string `json:",omitempty"` // if the instance has a launcher, the words that run a command through it
}

// ProcessOf reads the Process from an instance's configuration.
func ProcessOf(config map[string]string) Process {
	uid, _ := strconv.ParseUint(config["oci.uid"], 10, 32) // unset for root
	gid, _ := strconv.ParseUint(config["oci.gid"], 10, 32)
	p := Process{UID: uint32(uid), GID: uint32(gid), Dir: config["oci.cwd"]}

	if s, launched := launcher.Parse(config[launcher.Key]); launched {
		p.Prefix = []string{launcher.Path, launcher.Exec}
		if s.User != "" { // the launcher must start as root in order to switch to that user
			p.UID, p.GID = 0, 0
		}
	}
	return p
}

// Differences returns the names of the Terraform arguments in which two containers differ.
func (c Container) Differences(other Container) []string {
	var names []string
	a, b := c.Config(), other.Config()
	// Each entry is the name of an argument, followed by the Incus keys that store it. Keyless covers the arguments that no key stores.
	for _, argument := range [][]string{
		{"command", CommandKey}, {"args"}, {"user", "oci.uid", "oci.gid"}, {"working_dir", "oci.cwd"}, {"stop_signal", RawLXCKey}, {"extra_hosts"}, {"init"},
		{"stdin_open"}, {"options"},
	} {
		sameKeyless := reflect.DeepEqual(c.Keyless()[argument[0]], other.Keyless()[argument[0]])
		keyDiffers := func(key string) bool { return a[key] != b[key] }
		if !sameKeyless || slices.ContainsFunc(argument[1:], keyDiffers) {
			names = append(names, argument[0])
		}
	}
	return names
}
