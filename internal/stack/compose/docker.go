package compose

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file knows Docker's own paths, and the images that use them.

const noSocket = "needs Docker's socket, and Incus has none"

var (
	dockerPath   = regexp.MustCompile(`^/(.*/)?(docker|podman|containerd)\.sock$|^/var/lib/docker(/|$)`)
	dockerVolume = regexp.MustCompile(`^/var/lib/docker/volumes/.`)
)

// isOfDocker reports whether a path is of use only while Docker runs. The folder of one volume is like any other.
func isOfDocker(source string) bool {
	return dockerPath.MatchString(source) && !dockerVolume.MatchString(path.Clean(source))
}

func imagesNamed(names string) *regexp.Regexp {
	return regexp.MustCompile(`(^|/)(` + names + `)([:@][^/]*)?$`)
}

var traefikImage = imagesNamed(`traefik`)

// IsTraefik reports whether an image has Traefik.
func IsTraefik(image string) bool { return traefikImage.MatchString(image) }

var managers = []struct {
	images  *regexp.Regexp
	instead string
}{
	{imagesNamed(`watchtower|diun|ouroboros|wud|whats-up-docker`), "set follow_tags = true on each stack, and run `homelabops nightly`"},
	{imagesNamed(`autoheal|deunhealth`), `set on_unhealthy = "restart" in the overrides of a service`},
	{imagesNamed(`portainer/[\w-]+|portainer(-[ce]e)?|dockge|dozzle|yacht|(docker-)?socket-proxy|docker-gc(-cron)?`), "use the command homelabops"},
}

// InsteadOfManager says what takes the place of an image that only manages Docker; empty for any other image.
func InsteadOfManager(image string) string {
	for _, manager := range managers {
		if manager.images.MatchString(image) {
			return manager.instead
		}
	}
	return ""
}

// socketRefusal returns why a service can't have Docker's socket, and what to do.
func (c *converter) socketRefusal() string {
	if IsTraefik(c.config.Image) {
		return noSocket + ". Give Traefik its routes with the function traefik_config: see " + app.Manual + "guides/domains.md#keep-traefik-and-its-labels"
	}
	if instead := InsteadOfManager(c.config.Image); instead != "" {
		return noSocket + ". It only manages Docker, so set skip = true in its overrides. Instead, " + instead
	}
	return noSocket
}

// writtenName returns the name that the files give the project; empty for none.
func (r *reader) writtenName() string {
	name := ""
	for _, v := range r.values {
		isGiven := func(file string) bool { return strings.HasPrefix(v.where, r.shown(under(r.root, file))+":") }
		if slices.Equal(v.path, []string{"name"}) && slices.ContainsFunc(r.Files, isGiven) {
			name = r.substituted(v.text)
		}
	}
	return cmp.Or(r.env.project, name)
}

// dockerFolder returns where Docker keeps a named volume. Its project has the name that the files give it, or else that of the stack.
func (r *reader) dockerFolder(key string) string {
	name := r.project.Volumes[key].Name
	if name == r.Name+"_"+key {
		name = cmp.Or(r.writtenName(), r.Name) + "_" + key
	}
	return DockerFolder(name)
}

// DockerFolder returns where Docker keeps the volume with a name by default.
func DockerFolder(volume string) string { return path.Join("/var/lib/docker/volumes", volume, "_data") }
