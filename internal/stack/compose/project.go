// Package compose reads a Compose project, and returns an App for each of its services. It reads files, but neither the network nor the
// environment of the process.
package compose

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// The limits of a project.
const (
	MaxFileSize   = 1 << 20  // of a Compose file or an env file, in bytes
	MaxFiles      = 1000     // of all kinds, mounted files too
	MaxTotalSize  = 16 << 20 // of all files, in bytes
	MaxServices   = 50       // that run
	MaxDeclared   = 500      // services, with those of inactive profiles
	MaxReplicas   = 20       // of a service
	MaxYAMLValues = 50_000   // in a file, after its aliases are expanded
	MaxExpansion  = 16 << 20 // of the text of a file after its aliases are expanded, and of all values of variables, in bytes
	MaxStackName  = 30
)

// Input names a project.
type Input struct {
	Name      string   // of the stack
	Files     []string // later files override earlier ones
	Contents  []string // the texts of further Compose files, which follow Files
	EnvFiles  []string // take the place of .env. Later files override earlier ones.
	Adopted   []string // folders of the server. Those at and below them to which a service writes become volumes.
	Root      string   // the folder of the configuration. Only files in it, or in the folder of one of Files, are read.
	Variables map[string]string
	Unknown   []string // names of variables whose values a plan lacks. Variables may have their former values.
	Secrets   []string // names of variables that get a renderer.SecretPlaceholder as their value
	Overrides map[string]Override
	ShareSafe map[string]string // why several instances may write to a volume, by its key
	// Copied has the folders that are volumes already. While Adopted covers one, it stays that volume, however the services mount it.
	Copied []string
	// Imported has the keys of the volumes that are filled from elsewhere; see KeyOf. Their folders are not read.
	Imported    []string
	Subnet      netip.Prefix // of the main bridge, from ParseSubnet; it overrides the files
	Overlay     bool         // the stack has an overlay instead of bridges
	HostNetwork HostNetwork
	Project     string // of Incus
	// DockerSocket is the ID of the homelabops_docker_socket for the mounts of Docker's socket; empty to refuse them.
	DockerSocket string
	// SharesSecretLabels lets the clients of the project's sockets read the labels that have secrets.
	SharesSecretLabels bool
	// Level is the Level at which the files are read; 0 for Latest.
	Level Level
	// PWDOfFile takes ${PWD} in an included or extended file for the folder of that file, as 27526c9d did. It is no Level, because a stack
	// keeps it for good: other paths would mean other data.
	PWDOfFile bool
}

// WhyShareSafe returns why several instances of a service may write to the volume with a key; empty if they may not.
func (in Input) WhyShareSafe(service, key string) string {
	return cmp.Or(in.ShareSafe[key], in.Overrides[service].ShareSafe)
}

// Override leaves out a service, or parts of it.
type Override struct {
	Skip        bool
	Image       string   // takes the place of image and build
	Ignore      []string // keys of the service, or the paths of mounts in the container
	ShareSafe   string   // why several instances may write to its volumes and folders
	OnUnhealthy string   // RestartUnhealthy or KeepUnhealthy; empty if the label autoheal decides
	HasGPU      bool     // its devices have one
}

// The values of the argument on_unhealthy.
const (
	RestartUnhealthy = "restart"
	KeepUnhealthy    = "ignore"
)

// Project holds the services of a stack, as read from its files.
type Project struct {
	Services []Service // each follows the services that it depends on
	Digest   string    // of all that was read
	Notes    app.Warnings
	Folders  map[string]string // the relative path or the adopted folder for which a volume stands, by its key
	InDocker map[string]string // the folder in which Docker keeps a named volume, by its key
	Env      Env
	Overlays []string // the networks with that driver
	Inactive []string // the profiles of the services that don't run
	Guesses  Guesses
	NestsPWD bool // Input.PWDOfFile may make a difference
	// Settings has the settings of the files that earlier releases have ignored.
	Settings []Setting
	// Absent has an error for each missing folder that must not be created, by the key of its volume. It counts if that is missing too.
	Absent map[string]error
}

// Env describes the file .env.
type Env struct {
	File    string // as messages write it
	Missing bool
	Sets    []string // the variables that have their value from it
	Unset   []string // the variables that the Compose files ask for in vain, with or without a default

	project string // COMPOSE_PROJECT_NAME
}

// Volume returns the volume with a key. A volume that only an image declares has nothing but that key.
func (p *Project) Volume(key string) renderer.CommonVolume {
	for _, s := range p.Services {
		for _, v := range s.App.Volumes {
			if v.Common != nil && v.Common.Key == key {
				return *v.Common
			}
		}
	}
	return renderer.CommonVolume{Key: key}
}

// Mounts reports whether a service mounts the volume of the stack with a name in Incus.
func (p *Project) Mounts(name string) bool {
	return slices.ContainsFunc(p.Services, func(s Service) bool {
		return slices.ContainsFunc(s.App.Volumes, func(v renderer.Volume) bool { return v.Common != nil && v.Common.Name() == name })
	})
}

// Service is a service of a project.
type Service struct {
	Name     string
	App      renderer.App      // complete except for what WithImage adds
	Aliases  []string          // all names under which other services reach it, sorted
	Keys     map[string]string // a digest of each key's value, and of the files that it names
	Sources  map[string]string // a digest of each of these files, by the name that a plan gives it
	Ends     string            // value of app.KeyEnds
	Deadline time.Duration     // after which Compose would give up on its healthcheck; 0 without one
	// CheckTimeout is the timeout of its healthcheck; 0 without one.
	CheckTimeout time.Duration
	// GivesUp is when the retries of its healthcheck are used up; 0 if the file sets none.
	GivesUp time.Duration
	// Timing comes from its healthcheck.
	Timing app.Timing
	// Page has the settings of its page check that come from the files.
	Page page.Settings
	// Heals is set if it is restarted when it falls sick.
	Heals bool
	// Containers are the further names of its container in Docker, such as shop-web-1 and web.shop_default. They are in no hash.
	Containers []string
	Loose      []string // the Apps among its upstreams that may be healthy only when it runs
	Retry      bool     // it ends, and is started again if it fails
	Reaches    []string // the services that it depends on, or may name
	Followed   bool     // another service wants a restart after its update
	Follows    bool     // it wants a restart after the update of another service
	Database   bool     // it runs the server of a well-known database, cache or queue
	Segment    Segment
	Deploy     Deploy
	// Unplaceable is the error of a constraint. It counts only if the stack uses several nodes.
	Unplaceable error
	NIC         map[string]string // further keys of its device on the stack's network
	// Labels are in no hash. Unless it only routes, a value from a secret or an env file is nil, and such a part of a name stays a variable.
	Labels map[string]*string
	// FormerLabels are the Labels of 27526c9d, which has also withheld routes.
	FormerLabels map[string]*string
	Exposed      int // the lowest port in expose and ports; 0 for none
	// Undecided is set if a plan lacks a value that may change it; see Input.Unknown.
	Undecided bool

	stack     string
	listing   listing.Listing
	unchecked bool // the file turns the health check off
	port      int  // the first TCP port of the container that the file publishes
}

// The titles of notes.
const (
	Ignored     = "Compose keys without effect"
	NotRestored = "Data outside restore points"
	Differs     = "Differences from Docker"
	Variables   = "Check the variables"
	NotRead     = "File is not read"
	Unprotected = "Database outside restore points"
	StaleFolder = "Folder gets no new data"
)

// Error is a problem in a project.
type Error struct {
	Where string // "FILE:LINE" or "FILE"; may be empty
	Text  string
}

func (e *Error) Error() string {
	if e.Where == "" {
		return e.Text
	}
	return e.Where + ": " + e.Text
}

// Service returns the service with a name.
func (p *Project) Service(name string) (Service, bool) {
	n := slices.IndexFunc(p.Services, func(s Service) bool { return s.Name == name })
	if n < 0 {
		return Service{}, false
	}
	return p.Services[n], true
}

// AppName returns the name of a service's App.
func AppName(stack, service string) string { return stack + "-" + label(service) }

// label converts a name to lower-case letters and digits, separated by dashes.
func label(name string) string { return cmp.Or(asciiWords(name), digest(name)[:6]) }

// asciiWords joins the runs of ASCII letters and digits in a name with hyphens.
func asciiWords(name string) string {
	words := strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') })
	return strings.Join(words, "-")
}

// shortLabel is label with at most 32 characters.
func shortLabel(name string) string {
	text := label(name)
	if len(text) <= 32 {
		return text
	}
	return fmt.Sprintf("%s-%.6s", labelPrefix(text), digest(text))
}

// labelPrefix returns the part of a label that shortLabel always keeps.
func labelPrefix(text string) string { return strings.TrimRight(text[:min(len(text), 25)], "-") }
