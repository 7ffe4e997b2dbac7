package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file completes a service with the facts from its image, which Load can't know because it doesn't contact registries. Above all, it chooses the
// health check that a new instance must pass (its health gate) before an update counts as successful.

// Image holds the facts about a service's image that a stack needs. It is stored, so its JSON names must not change; see app.Format.
type Image struct {
	Digest         string   `json:"digest"`
	Volumes        []string `json:"volumes,omitempty"`
	HasHealthCheck bool     `json:"checked,omitempty"` // the image has a HEALTHCHECK
	Port           int      `json:"port,omitempty"`    // first exposed TCP port
	PGData         string   `json:"data,omitempty"`    // value of PGDATA
	version.Database

	NoServer bool `json:"no_server,omitempty"` // the image contains a database, but its default command doesn't start the server
}

// ImageOf summarizes the configuration of an image.
func ImageOf(config *app.ImageConfig) Image {
	i := Image{Digest: config.Digest, Volumes: config.Volumes, HasHealthCheck: config.Health != nil, Database: version.DatabaseOf(config.Env)}
	i.PGData = config.Env["PGDATA"]
	i.NoServer = i.Software != "" && isNonServerCommand(slices.Concat(config.Entrypoint, config.Command))
	if len(config.TCPPorts) > 0 {
		i.Port = config.TCPPorts[0]
	}
	return i
}

// isNonServerCommand reports whether command is set, and doesn't start a well-known database server.
func isNonServerCommand(command []string) bool {
	line := strings.Join(command, " ")
	return line != "" && !serverCommand.MatchString(line)
}

// RunsNoServer reports whether the service runs something other than the database server in its image, such as a client.
func (s Service) RunsNoServer(image Image) bool {
	if s.IsJob() {
		return true
	}
	// The service's own command overrides that of the image.
	if own := slices.Concat(s.App.Container.Command, s.App.Container.Args); len(own) > 0 {
		return isNonServerCommand(own)
	}
	return image.NoServer && !s.Database // s.Database: the Compose file already shows that the service runs a well-known database server
}

// CheckUpgrade returns an error if changing from image i to next would run a database with a different major version than its data has. accepted is the
// version that the user has allowed in the overrides.
func (i Image) CheckUpgrade(service string, next Image, accepted string) error {
	if why := i.StackRefusal(next.Database, accepted, service); why != "" {
		return errors.New(why)
	}
	return nil
}

// Gate describes the health check of a service.
type Gate struct {
	Text  string // completes the sentence "it is healthy if ..."
	Proof Proof
}

// Proof indicates how much a passing health check says about the service.
type Proof int

// The values of Proof.
const (
	AsWritten Proof = iota // the user, the file or the image has chosen or disabled the check
	OnlyPort               // the check only shows that a port is open
	OnlyRuns               // the check only shows that the process keeps running
)

// WithImage returns the service's App, completed with the parts that depend on its image: a volume for each VOLUME, and the health check. If neither
// the file nor the image defines a check, it falls back to testing a port, or else to requiring that the process keeps running.
func (s Service) WithImage(image Image) (a renderer.App, gate Gate) {
	a = s.App
	a.Volumes, a.Config = slices.Clone(a.Volumes), maps.Clone(a.Config)
	for _, folder := range image.Volumes {
		if isOnMount(a, folder) || renderer.CheckPath(folder) != nil || s.IsJob() { // in Docker, such a volume doesn't outlast a job's run
			continue
		}
		name := anonymousName(cmp.Or(s.Parent, s.Name), folder) // a step of pre_start shares the volume with its service
		v := renderer.Volume{Name: freeDeviceName(a, VolumeKey(name)), Path: folder}
		if a.Replicas == 1 { // make it a volume of the stack; otherwise each replica has its own
			v.Common = &renderer.CommonVolume{Owner: s.stackName, Key: VolumeKey(name), FormerKey: formerKey(name)}
		}
		a.Volumes = append(a.Volumes, v)
	}

	// Mix the check into app.KeyContent, a digest whose change replaces the instance. As in Compose, a changed check thus gets a new instance, on which it
	// has to pass before it is stored.
	if a.Health != nil || s.isCheckDisabled {
		a.Config[app.KeyContent] = digest(a.Config[app.KeyContent], a.Health)
	}

	switch {
	case s.IsJob():
		a.Health = nil
		a.IgnoresImageCheck = true
		gate.Text = describeJob(a.Container.Options.Job)
	case s.Ends == app.MustEnd: // a job that another service waits for
		a.Health = nil
		a.IgnoresImageCheck = true
		gate.Text = "it ends with status 0"
	case a.Health != nil && a.Health.Exec != nil && s.usesDefaultPort(image, socketInitPorts...): // its check would pass too early; see socketInitPorts
		a.Health = &renderer.Health{Exec: &renderer.ExecProbe{Command: a.Health.Exec.Command, Listens: image.Port}}
		gate.Text = fmt.Sprintf("its health check passes, and it listens on port %d", image.Port)
	case a.Health != nil:
		gate.Text = "its health check passes"
	case s.isCheckDisabled:
		a.IgnoresImageCheck = true
		gate.Text = "it keeps running"
	case image.HasHealthCheck:
		gate.Text = "the image's HEALTHCHECK passes"
	case s.firstTCPPort != 0: // the container side of the first published TCP port
		a.Health = &renderer.Health{TCP: &renderer.TCPProbe{Port: s.firstTCPPort}}
		a.HealthGuessed = !s.Listens(image) // the gate may give up a guessed port that never opens
		gate = Gate{fmt.Sprintf("it listens on port %d", s.firstTCPPort), OnlyPort}
	case image.Port != 0 && !a.Container.ChangesCommand(): // a.Health stays nil, so the App tests the image's port
		gate = Gate{fmt.Sprintf("it listens on the image's port %d", image.Port), OnlyPort}
	case s.usesDefaultPort(image, databasePorts...): // a database keeps its port even though its command is changed
		a.Health = &renderer.Health{TCP: &renderer.TCPProbe{Port: image.Port}}
		gate = Gate{fmt.Sprintf("it listens on the image's port %d", image.Port), OnlyPort}
	default:
		a.IgnoresImageCheck = true
		gate = Gate{"it keeps running", OnlyRuns}
	}

	if s.Ends == app.MayEnd {
		gate.Text += ", or ends with status 0"
	}
	return a, gate
}

var (
	// mayChangePort matches arguments and variable names that suggest that a database doesn't listen on its default port.
	mayChangePort = regexp.MustCompile(`(?i)port| -p\b|skip.networking|listen_addresses|\.co?nf\b`)
	databasePorts = []int{3306, 5432, 6379, 27017} // MySQL, PostgreSQL, Redis and MongoDB
	// socketInitPorts lists the ports of MySQL and PostgreSQL. To initialize the database, their images first start a temporary server without TCP,
	// which already passes checks such as pg_isready. Docker would restart the clients until the real server is up, whereas WithImage makes the check
	// wait for the port.
	socketInitPorts = []int{3306, 5432}
)

// Listens reports whether the service is certain to listen on its image's port. That requires a well-known database that either publishes this port
// first, or publishes no TCP port and uses its default port.
func (s Service) Listens(image Image) bool {
	return s.Database && (s.firstTCPPort == image.Port || (s.firstTCPPort == 0 && s.usesDefaultPort(image, databasePorts...)))
}

// usesDefaultPort reports whether the service is a database whose image exposes one of ports, and nothing suggests that the port was changed. A mount
// below /etc counts as such a sign, because it may be a configuration file.
func (s Service) usesDefaultPort(image Image, ports ...int) bool {
	a := s.App
	mayHaveConfigFile := slices.ContainsFunc(mountPaths(a), func(at string) bool { return strings.HasPrefix(at, "/etc/") })
	return s.Database && slices.Contains(ports, image.Port) && !mayHaveConfigFile &&
		!mayChangePort.MatchString(fmt.Sprint(a.Container.Command, a.Container.Args, slices.Collect(maps.Keys(a.Environment))))
}

// isOnMount reports whether folder is at or below one of the App's mounts.
func isOnMount(a renderer.App, folder string) bool {
	return slices.ContainsFunc(mountPaths(a), func(at string) bool { return app.PathIsWithin(folder, at) })
}

// mountPaths returns the container paths of the App's volumes, tmpfs mounts, files and disk devices.
func mountPaths(a renderer.App) (mounts []string) {
	for _, v := range a.Volumes {
		mounts = append(mounts, v.Path)
	}
	for _, t := range a.Tmpfs {
		mounts = append(mounts, t.Path)
	}
	for _, f := range a.Files {
		mounts = append(mounts, f.Path)
	}
	for _, device := range a.Devices {
		if device["type"] == "disk" {
			mounts = append(mounts, path.Clean(device["path"]))
		}
	}
	return mounts
}
