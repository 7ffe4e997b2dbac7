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

// This file handles services that mount Docker's socket or Docker's own files. There is no Docker daemon on Incus, but the resource
// homelabops_docker_socket offers a read-only imitation of its API. That is enough for a proxy that reads labels, but not for software that controls
// containers.
//
// The last functions work out where Docker keeps a project's named volumes, for users who import their data.

var (
	dockerPath   = regexp.MustCompile(`^/(.*/)?(docker|podman|containerd)\.sock$|^/var/lib/docker(/|$)`)
	dockerSocket = regexp.MustCompile(`^/(.*/)?(docker|podman)\.sock$`)
	dockerVolume = regexp.MustCompile(`^/var/lib/docker/volumes/.`)
)

// needsDockerDaemon reports whether a server path is only useful while Docker runs. The folder of a single Docker volume counts as an ordinary
// folder.
func needsDockerDaemon(source string) bool {
	return dockerPath.MatchString(source) && !dockerVolume.MatchString(path.Clean(source))
}

// IsDockerSocket reports whether a path of the server is the socket of Docker's API.
func IsDockerSocket(source string) bool { return dockerSocket.MatchString(source) }

func isSocketMount(v types.ServiceVolumeConfig) bool {
	return v.Type == types.VolumeTypeBind && IsDockerSocket(v.Source)
}

// imagePattern returns a pattern for images with one of the given names, which are separated by "|". It allows any registry, tag and digest.
func imagePattern(names string) *regexp.Regexp {
	return regexp.MustCompile(`(^|/)(` + names + `)([:@][^/]*)?$`)
}

// Incompatibility describes software that can't work with a read-only Docker socket.
type Incompatibility struct {
	Activity string // why it needs more, such as "creates containers"
	Instead  string // the alternative that messages recommend
	// IsNeedless is set if the software only manages Docker itself, so that the user loses nothing by removing it.
	IsNeedless bool
}

var ofeliaImage = imagePattern(`ofelia`)

// IsOfelia reports whether an image is that of the scheduler Ofelia.
func IsOfelia(image string) bool { return ofeliaImage.MatchString(image) }

const useJobs = "write what it runs as jobs (" + app.ManualURL + "guides/jobs.md)"

var incompatibleImages = []struct {
	images *regexp.Regexp
	Incompatibility
}{
	{
		imagePattern(`watchtower|ouroboros|wud|whats-up-docker`),
		Incompatibility{"updates containers", "set follow_tags = true on each stack, and run `homelabops nightly`", true},
	},
	{imagePattern(`autoheal|deunhealth`), Incompatibility{"restarts containers", `set on_unhealthy = "restart" in the overrides of a service`, true}},
	{
		imagePattern(`portainer/[\w-]+|portainer(-[ce]e)?|dockge|yacht|docker-gc(-cron)?|komodo-periphery`),
		Incompatibility{"controls containers", "use the command homelabops", true},
	},
	{imagePattern(`dozzle|logspout`), Incompatibility{"reads the logs of containers", "use `homelabops logs`", true}},
	{imagePattern(`docker-volume-backup`), Incompatibility{"stops containers", "give the stacks a homelabops_backup", false}},
	{
		imagePattern(`nextcloud(-releases)?/all-in-one`),
		Incompatibility{"creates containers", "use the Compose file of its manual installation, or the image nextcloud", false},
	},
	{
		imagePattern(`gitlab-runner|act_runner|(forgejo|gitea)/runner|woodpecker-agent|drone-runner-docker|github-runner|pterodactyl/wings`),
		Incompatibility{"creates containers", "run it on a virtual machine with Docker", false},
	},
	{ofeliaImage, Incompatibility{"runs commands in containers", useJobs, true}},
	{imagePattern(`sablier|docker-crontab`), Incompatibility{"starts containers, or commands in them", useJobs, false}},
	{
		imagePattern(`nginx-proxy|docker-gen|acme-companion|letsencrypt-nginx-proxy-companion`),
		Incompatibility{"reads the variables of containers", "use a proxy that reads labels, such as Traefik, or one with a file of routes", false},
	},
}

// IncompatibilityOf returns why an image can't work with a read-only Docker socket. It returns the zero value if no problem is known.
func IncompatibilityOf(image string) Incompatibility {
	for _, known := range incompatibleImages {
		if known.images.MatchString(image) {
			return known.Incompatibility
		}
	}
	return Incompatibility{}
}

// addSocket provides the read-only Docker socket at the container path at, or rejects the service if that isn't possible. key is the Compose key at which
// errors are reported, and entry is what the user would list under ignore in the overrides to run the service without the socket.
func (c *converter) addSocket(key, entry, at string) {
	switch misfit := IncompatibilityOf(c.config.Image); {
	case misfit.Activity != "":
		c.rejectIgnorable(key, entry, fmt.Sprintf("it %s, which Docker's socket can't do on Incus. Set skip = true in its overrides. Instead, %s",
			misfit.Activity, misfit.Instead))
	case c.DockerSocket == "":
		c.rejectIgnorable(key, entry, `it needs Docker's socket. To let it read about all workloads, add resource "homelabops_docker_socket" "home" `+
			`{ name = "home" }, and set docker_socket = homelabops_docker_socket.home.id in this stack`)
	case !path.IsAbs(at) || at == "/" || hasControlChar(at):
		c.reject(key, "Docker's socket can't be at %q. Write an absolute path, such as /var/run/docker.sock", at)
	default:
		d := &c.App.Container.Options.Docker
		d.Server = listing.ServerFile(c.DockerSocket) // which homelabops_docker_socket answers
		d.Paths = appendUnique(d.Paths, at)
	}
}

// checkDockerHost warns if incompatible software sets DOCKER_HOST in a stack that has the read-only socket, because the variable probably points to a proxy
// for that socket. This is not an error, because it may also point to a real Docker daemon on another machine.
func (c *converter) checkDockerHost() {
	_, hasHost := c.config.Environment["DOCKER_HOST"]
	misfit := IncompatibilityOf(c.config.Image)
	if hasHost && misfit.Activity != "" && c.DockerSocket != "" {
		c.notes.Addf("Docker's socket only reads", "service %s %s, which a socket proxy on Incus can't do. "+
			"Unless its DOCKER_HOST is a real Docker, set skip = true in its overrides. Instead, %s.", c.config.Name, misfit.Activity, misfit.Instead)
	}
}

// composeProjectName returns the project name that Docker would use: COMPOSE_PROJECT_NAME, or else the top-level name in Input.Files. It returns ""
// if neither is set.
func (r *reader) composeProjectName() string {
	name := ""
	for _, v := range r.scalars { // the scalars of all files that were read, so the names of included files must be skipped
		isInFile := func(file string) bool {
			return strings.HasPrefix(v.location, r.displayPath(absPath(r.terraformRoot, file))+":")
		}
		if slices.Equal(v.keyPath, []string{"name"}) && slices.ContainsFunc(r.Files, isInFile) {
			name = r.substitute(v.text)
		}
	}
	return cmp.Or(r.env.projectName, name)
}

// dockerFolder returns the folder in which Docker stores the named volume with the given key. Docker's default volume names start with the project
// name, which may differ from the name of the stack.
func (r *reader) dockerFolder(key string) string {
	name := r.project.Volumes[key].Name
	if name == r.Name+"_"+key {
		name = cmp.Or(r.composeProjectName(), r.Name) + "_" + key
	}
	return DockerFolder(name)
}

// DockerFolder returns the default folder of the Docker volume with the given name.
func DockerFolder(volume string) string { return path.Join("/var/lib/docker/volumes", volume, "_data") }
