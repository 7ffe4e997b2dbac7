package compose

import (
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

// Image sums up the image of a service for its stack. Its JSON names are part of app.Format.
type Image struct {
	Digest  string   `json:"digest"`
	Volumes []string `json:"volumes,omitempty"`
	Checked bool     `json:"checked,omitempty"` // it has a HEALTHCHECK
	Port    int      `json:"port,omitempty"`    // its first TCP port
	Data    string   `json:"data,omitempty"`    // its PGDATA
	version.Database

	NoServer bool `json:"no_server,omitempty"` // it has a Database, but its command doesn't name the server
}

// ImageOf summarizes the configuration of an image.
func ImageOf(config *app.ImageConfig) Image {
	i := Image{Digest: config.Digest, Volumes: config.Volumes, Checked: config.Health != nil, Database: version.DatabaseOf(config.Env)}
	i.Data = config.Env["PGDATA"]
	i.NoServer = i.Software != "" && namesNoServer(slices.Concat(config.Entrypoint, config.Command))
	if len(config.TCPPorts) > 0 {
		i.Port = config.TCPPorts[0]
	}
	return i
}

func namesNoServer(command []string) bool {
	line := strings.Join(command, " ")
	return line != "" && !runsServer.MatchString(line)
}

// RunsNoServer reports whether the service starts another program than the server of its image's database.
func (s Service) RunsNoServer(image Image) bool {
	if own := slices.Concat(s.App.Container.Command, s.App.Container.Args); len(own) > 0 {
		return namesNoServer(own)
	}
	return image.NoServer && !s.Database
}

// CheckStep returns an error if a database gets another major version than its data has. accepted is the version in overrides.
func (i Image) CheckStep(service string, next Image, accepted string) error {
	if why := i.StackRefusal(next.Database, accepted, service); why != "" {
		return errors.New(why)
	}
	return nil
}

// Gate describes the health check of a service.
type Gate struct {
	Text  string // completes "it is healthy if"
	Proof Proof
}

// Proof is how much a check shows.
type Proof int

// The values of Proof.
const (
	AsWritten Proof = iota // the user, the file or the image has chosen the check, or has turned it off
	OnlyPort
	OnlyRuns
)

// WithImage returns the service's App with what depends on its image: a volume for each VOLUME, and the health check.
func (s Service) WithImage(image Image) (a renderer.App, gate Gate) {
	a = s.App
	a.Volumes, a.Config = slices.Clone(a.Volumes), maps.Clone(a.Config)
	for _, folder := range image.Volumes {
		if covered(a, folder) || renderer.CheckPath(folder) != nil {
			continue
		}
		v := renderer.Volume{Name: deviceName(a, anonymous(s.Name, folder)), Path: folder}
		if a.Replicas == 1 { // otherwise each replica has its own
			v.Common = &renderer.CommonVolume{Owner: s.stack, Key: anonymous(s.Name, folder)}
		}
		a.Volumes = append(a.Volumes, v)
	}
	if a.Health != nil || s.unchecked { // as in Compose, another check makes a new instance, so that no check is recorded before it has passed
		a.Config[app.KeyContent] = digest(a.Config[app.KeyContent], a.Health)
	}
	switch {
	case s.Ends == app.MustEnd:
		a.Health = nil
		a.IgnoresImageCheck = true
		gate.Text = "it ends with status 0"
	case a.Health != nil && a.Health.Exec != nil && s.hasUsualPort(image, initializeOnSocket...):
		a.Health = &renderer.Health{Exec: &renderer.ExecProbe{Command: a.Health.Exec.Command, Listens: image.Port}}
		gate.Text = fmt.Sprintf("its health check passes, and it listens on port %d", image.Port)
	case a.Health != nil:
		gate.Text = "its health check passes"
	case s.unchecked:
		a.IgnoresImageCheck = true
		gate.Text = "it keeps running"
	case image.Checked:
		gate.Text = "the image's HEALTHCHECK passes"
	case s.port != 0:
		a.Health = &renderer.Health{TCP: &renderer.TCPProbe{Port: s.port}}
		a.HealthGuessed = !s.Listens(image)
		gate = Gate{fmt.Sprintf("it listens on port %d", s.port), OnlyPort}
	case image.Port != 0 && !a.Container.ChangesCommand():
		gate = Gate{fmt.Sprintf("it listens on the image's port %d", image.Port), OnlyPort}
	case s.hasUsualPort(image, databasePorts...):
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
	changesPort   = regexp.MustCompile(`(?i)port| -p\b|skip.networking|listen_addresses|\.co?nf\b`)
	databasePorts = []int{3306, 5432, 6379, 27017}
	// initializeOnSocket has the ports of MySQL and PostgreSQL. Their images first start a server without TCP, which passes checks such as
	// pg_isready. Docker then restarts the application until the real server is there.
	initializeOnSocket = []int{3306, 5432}
)

// Listens reports whether the service is a well-known database, and the provider checks no other port than its image's.
func (s Service) Listens(image Image) bool {
	return s.Database && (s.port == image.Port || (s.port == 0 && s.hasUsualPort(image, databasePorts...)))
}

// hasUsualPort reports whether the service is a database that listens on its image's port, and that is one of ports.
func (s Service) hasUsualPort(image Image, ports ...int) bool {
	a := s.App
	configured := slices.ContainsFunc(mountPaths(a), func(at string) bool { return strings.HasPrefix(at, "/etc/") })
	return s.Database && slices.Contains(ports, image.Port) && !configured &&
		!changesPort.MatchString(fmt.Sprint(a.Container.Command, a.Container.Args, slices.Collect(maps.Keys(a.Environment))))
}

// covered reports whether a folder is on a mount of the App.
func covered(a renderer.App, folder string) bool {
	return slices.ContainsFunc(mountPaths(a), func(at string) bool { return app.Within(folder, at) })
}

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
