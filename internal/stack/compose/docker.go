package compose

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
)

// This file knows Docker's own paths, and the images that use them.

var (
	dockerPath   = regexp.MustCompile(`^/(.*/)?(docker|podman|containerd)\.sock$|^/var/lib/docker(/|$)`)
	dockerSocket = regexp.MustCompile(`^/(.*/)?(docker|podman)\.sock$`)
	dockerVolume = regexp.MustCompile(`^/var/lib/docker/volumes/.`)
)

// isOfDocker reports whether a path is of use only while Docker runs. The folder of one volume is like any other.
func isOfDocker(source string) bool {
	return dockerPath.MatchString(source) && !dockerVolume.MatchString(path.Clean(source))
}

// IsDockerSocket reports whether a path of the server is the socket of Docker's API.
func IsDockerSocket(source string) bool { return dockerSocket.MatchString(source) }

func isSocketMount(v types.ServiceVolumeConfig) bool {
	return v.Type == types.VolumeTypeBind && IsDockerSocket(v.Source)
}

func imagesNamed(names string) *regexp.Regexp {
	return regexp.MustCompile(`(^|/)(` + names + `)([:@][^/]*)?$`)
}

// Misfit describes software for which a socket that only reads is not enough.
type Misfit struct {
	Does    string // such as "creates containers"
	Instead string // what to do
	// IsNeedless is set if the software only manages Docker, so that a home loses nothing without it.
	IsNeedless bool
}

var misfits = []struct {
	images *regexp.Regexp
	Misfit
}{
	{
		imagesNamed(`watchtower|ouroboros|wud|whats-up-docker`),
		Misfit{"updates containers", "set follow_tags = true on each stack, and run `homelabops nightly`", true},
	},
	{imagesNamed(`autoheal|deunhealth`), Misfit{"restarts containers", `set on_unhealthy = "restart" in the overrides of a service`, true}},
	{
		imagesNamed(`portainer/[\w-]+|portainer(-[ce]e)?|dockge|yacht|docker-gc(-cron)?|komodo-periphery`),
		Misfit{"controls containers", "use the command homelabops", true},
	},
	{imagesNamed(`dozzle|logspout`), Misfit{"reads the logs of containers", "use `homelabops logs`", true}},
	{imagesNamed(`docker-volume-backup`), Misfit{"stops containers", "give the stacks a homelabops_backup", false}},
	{
		imagesNamed(`nextcloud(-releases)?/all-in-one`),
		Misfit{"creates containers", "use the Compose file of its manual installation, or the image nextcloud", false},
	},
	{
		imagesNamed(`gitlab-runner|act_runner|(forgejo|gitea)/runner|woodpecker-agent|drone-runner-docker|github-runner|pterodactyl/wings`),
		Misfit{"creates containers", "run it on a virtual machine with Docker", false},
	},
	{imagesNamed(`sablier|ofelia|docker-crontab`), Misfit{
		"starts containers, or commands in them", "run its jobs as services of their stacks (" + app.Manual + "guides/stack-commands.md#run-a-scheduled-job)", false,
	}},
	{
		imagesNamed(`nginx-proxy|docker-gen|acme-companion|letsencrypt-nginx-proxy-companion`),
		Misfit{"reads the variables of containers", "use a proxy that reads labels, such as Traefik, or one with a file of routes", false},
	},
}

// IncompatibilityOf returns the zero value for an image that is not known to need more than a socket that only reads.
func IncompatibilityOf(image string) Misfit {
	for _, known := range misfits {
		if known.images.MatchString(image) {
			return known.Misfit
		}
	}
	return Misfit{}
}

// addSocket gives the service Docker's socket at a path. entry is the value for ignore in overrides.
func (c *converter) addSocket(key, entry, at string) {
	switch misfit := IncompatibilityOf(c.config.Image); {
	case misfit.Does != "":
		c.rejectKey(key, entry, fmt.Sprintf("it %s, which Docker's socket can't do on Incus. Set skip = true in its overrides. Instead, %s",
			misfit.Does, misfit.Instead))
	case c.DockerSocket == "":
		c.rejectKey(key, entry, `it needs Docker's socket. To let it read about all workloads, add resource "homelabops_docker_socket" "home" `+
			`{ name = "home" }, and set docker_socket = homelabops_docker_socket.home.id in this stack`)
	case !path.IsAbs(at) || at == "/" || hasControl(at):
		c.reject(key, "Docker's socket can't be at %q. Write an absolute path, such as /var/run/docker.sock", at)
	default:
		d := &c.App.Container.Options.Docker
		d.Server = listing.ServerFile(c.DockerSocket)
		d.Paths = addOnce(d.Paths, at)
	}
}

// checkDockerHost only warns, because DOCKER_HOST may name a real Docker on another machine.
func (c *converter) checkDockerHost() {
	_, hasHost := c.config.Environment["DOCKER_HOST"]
	misfit := IncompatibilityOf(c.config.Image)
	if hasHost && misfit.Does != "" && c.DockerSocket != "" {
		c.notes.Addf("Docker's socket only reads", "service %s %s, which a socket proxy on Incus can't do. "+
			"Unless its DOCKER_HOST is a real Docker, set skip = true in its overrides. Instead, %s.", c.config.Name, misfit.Does, misfit.Instead)
	}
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
