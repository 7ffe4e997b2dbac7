// Package compose reads the Docker Compose project of a stack (a homelabops_stack resource), and converts each service into an App, which is the
// provider's description of one workload on Incus. It reads files, but neither the network nor the environment variables of the process.
//
// [Load] is the entry point. It works in three stages: a scanner checks the files and records line numbers, a reader parses them with the library
// compose-go, and a converter turns each service into a [Service]. Settings that Incus can't provide cause an error or a note, which is a warning
// in the Terraform plan.
//
// Some terms recur. "The server" is the Incus host. "Overrides" are the stack's per-service arguments in Terraform. "The launcher" is the provider's
// program that starts a service's main process inside its container. Commit hashes such as 4a513180 identify earlier releases of the provider.
//
// A "volume key" is the part of an Incus volume's name that follows the name of the stack.
package compose

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// The limits of a project.
const (
	MaxFileSize   = 1 << 20  // bytes in one Compose file or env file
	MaxFiles      = 1000     // files of all kinds, including mounted files
	MaxTotalSize  = 16 << 20 // bytes in all files together
	MaxServices   = 50       // services that run
	MaxDeclared   = 500      // services, including those in inactive profiles
	MaxReplicas   = 20       // replicas of one service
	MaxYAMLValues = 50_000   // values in one file, after YAML aliases are expanded
	MaxExpansion  = 16 << 20 // bytes in one file after YAML aliases are expanded, and bytes in all substituted variables
	MaxStackName  = 30       // characters in the name of a stack
)

// Input holds the files of a project, and the arguments of the stack that affect how they are read.
type Input struct {
	Name     string   // name of the stack
	Files    []string // Compose files; later files override earlier ones
	Contents []string // inline Compose files, which are applied after Files
	EnvFiles []string // read instead of .env; later files override earlier ones
	// AdoptFolders is the argument adopt_folders. Folders of the server at or below these paths become volumes if a service writes to them.
	AdoptFolders []string
	// Root is the folder of the Terraform configuration. Files are only read from it and from the folders that contain Files.
	Root         string
	Variables    map[string]string
	UnknownNames []string // variables that are unknown at plan time; Variables may hold their previous values
	Secrets      []string // variables whose value is replaced with a renderer.SecretPlaceholder
	Overrides    map[string]Override
	ShareSafe    map[string]string // by volume key: the user's reason why several instances may write to the volume
	// CopiedFolders lists the adopted folders that have already been copied into volumes. Such a folder remains a volume for as long as AdoptFolders covers it,
	// regardless of how the services mount it.
	CopiedFolders []string
	// ImportedKeys lists the keys (see KeyOf) of the volumes whose data is imported from elsewhere. Their local folders are not read.
	ImportedKeys []string
	Subnet       netip.Prefix // subnet of the main bridge, as returned by ParseSubnet; takes precedence over the files
	UsesOverlay  bool         // the stack has the argument uplink, and so uses one overlay network instead of bridges
	HostNetwork  HostNetwork
	Project      string // Incus project
	// DockerSocket is the ID of the homelabops_docker_socket that serves mounts of Docker's socket. If it is empty, such mounts are rejected.
	DockerSocket string
	// SharesSecretLabels allows clients of the Incus project's Docker sockets to read labels that contain secrets.
	SharesSecretLabels bool
	// PWDOfFile expands ${PWD} in an included or extended file to the folder of that file, as release 27526c9d did.
	// A stack that depends on that must keep it for good, or its mounts would point to other folders and so lose their data.
	PWDOfFile bool
}

// WhyShareSafe returns the user's reason why several instances of service may write to the volume with the given key, or "" if there is none.
func (in Input) WhyShareSafe(service, key string) string {
	return cmp.Or(in.ShareSafe[key], in.Overrides[service].ShareSafe)
}

// Override holds the Terraform arguments that skip a service or change how it is read.
type Override struct {
	Skip        bool
	Image       string   // replaces image and build
	Ignore      []string // keys of the service to drop, or target paths of mounts to drop
	ShareSafe   string   // the user's reason why several instances may write to the service's volumes and folders
	OnUnhealthy string   // RestartUnhealthy or KeepUnhealthy; if empty, the label autoheal decides
	HasGPU      bool     // the devices in the overrides include a GPU
}

// The values of the argument on_unhealthy.
const (
	RestartUnhealthy = "restart"
	KeepUnhealthy    = "ignore"
)

// Project holds the services of a stack, as read from its files.
type Project struct {
	Services         []Service // in start order: each service comes after its dependencies
	Digest           string    // hash of the configuration of all services
	Notes            app.Warnings
	DatabaseFolders  []string          // the folders of the server in which well-known databases keep their data
	Folders          map[string]string // by volume key: the relative path or adopted folder that the volume replaces
	DockerFolders    map[string]string // by volume key: the folder in which Docker stores the named volume
	Env              Env
	Overlays         []string // keys of the networks with the driver overlay
	InactiveProfiles []string // profiles of the services that no active profile enables
	Guesses          Guesses
	NestsPWD         bool // the project uses $PWD and includes or extends files, so Input.PWDOfFile may matter
	// MissingFolders holds, by volume key, an error for each mounted folder that is missing and must not be created. The caller reports the error only if the
	// volume doesn't exist either.
	MissingFolders map[string]error
}

// Env describes the project's .env file, or the Input.EnvFiles that replace it.
type Env struct {
	File    string // path for use in messages
	Missing bool
	Sets    []string // variables that get their value from the file
	Unset   []string // variables that the Compose files use but that are not set, even if they have a default

	projectName string // COMPOSE_PROJECT_NAME
}

// Volume returns the volume with the given key. If no service mounts it, as for a volume that only an image declares, only Key is set.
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

// Mounts reports whether any service mounts the stack's volume with the given Incus name.
func (p *Project) Mounts(name string) bool {
	return slices.ContainsFunc(p.Services, func(s Service) bool {
		return slices.ContainsFunc(s.App.Volumes, func(v renderer.Volume) bool { return v.Common != nil && v.Common.Name() == name })
	})
}

// Service is a Compose service after its conversion to an App.
type Service struct {
	Name     string
	App      renderer.App      // complete except for what WithImage adds
	Parent   string            // for a step of pre_start: its service
	Aliases  []string          // sorted host names under which other services reach the service
	Keys     map[string]string // by Compose key: a digest of the value and of the files it refers to, for detecting changes
	Sources  map[string]string // a digest of each of those files, by the name that a plan shows for it
	Ends     string            // app.MayEnd or app.MustEnd if the main process may or must exit; otherwise empty
	Deadline time.Duration     // time until Compose would call the service unhealthy, capped at 30 minutes; 0 without a healthcheck
	// CheckTimeout is the timeout of one run of the healthcheck, or 0 without a healthcheck.
	CheckTimeout time.Duration
	// GivesUp is Deadline without the cap. It is 0 unless the file explicitly sets the retries of the healthcheck.
	GivesUp time.Duration
	// Timing holds the intervals and retries that the healthcheck specifies.
	Timing app.Timing
	// Page holds the settings from the files for the page check, which probes the service with HTTP requests during an update.
	Page page.Settings
	// Heals is set if the service is restarted when it becomes unhealthy.
	Heals bool
	// Containers lists the additional host names that the container would have in Docker, such as shop-web-1 and web.shop_default. They are not part
	// of any hash.
	Containers []string
	Loose      []string // Apps that start earlier, but are not waited for, because they may only become healthy once this service runs
	Retry      bool     // the main process is expected to exit, and is started again if it fails
	Reaches    []string // services that this service depends on or may connect to
	Followed   bool     // another service must be restarted after this one is updated
	Follows    bool     // this service must be restarted after another one is updated
	Database   bool     // the service runs the server of a well-known database, cache or queue
	Segment    Segment
	Deploy     Deploy
	// Unplaceable is the error from parsing the placement constraints. It only matters if the stack uses several nodes.
	Unplaceable error
	NIC         map[string]string // additional Incus options for the device on the stack's network
	// Labels holds the labels as a plan may show them, and is not part of any hash. If a label uses a secret or a variable from an env file, its
	// value is nil and such variables in its name are left unexpanded. The exception is a Traefik label that uses the variable only for routing.
	Labels  map[string]*string
	Exposed int // lowest container port in expose and ports, or 0 if there is none
	// Undecided is set if the service may change because of a variable that is unknown at plan time; see Input.UnknownNames.
	Undecided bool

	stackName       string
	listing         listing.Listing
	isCheckDisabled bool // the file or the overrides disable the health check
	firstTCPPort    int  // container side of the first published TCP port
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

// Service returns the service with the given name, and whether it exists.
func (p *Project) Service(name string) (Service, bool) {
	n := slices.IndexFunc(p.Services, func(s Service) bool { return s.Name == name })
	if n < 0 {
		return Service{}, false
	}
	return p.Services[n], true
}

// AppName returns the name of a service's App.
func AppName(stack, service string) string { return stack + "-" + slug(service) }

// slug converts a name to lower-case letters and digits, separated by dashes. For a name without ASCII letters or digits, it returns a short hash.
func slug(name string) string { return cmp.Or(asciiWords(name), digest(name)[:6]) }

// asciiWords joins the runs of ASCII letters and digits in a name with hyphens.
func asciiWords(name string) string {
	words := strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') })
	return strings.Join(words, "-")
}

// shortSlug is like slug, but returns at most 32 characters. The end of a longer slug is replaced with a hash.
func shortSlug(name string) string {
	text := slug(name)
	if len(text) <= 32 {
		return text
	}
	return fmt.Sprintf("%s-%.6s", slugPrefix(text), digest(text))
}

// distinctSlug is like shortSlug, but tells names apart that differ only in characters outside ASCII, such as ./Фото and ./Видео. Releases up to commit
// 025ea623 used shortSlug for those too; see renderer.CommonVolume.FormerKey.
func distinctSlug(name string) string {
	if !strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII }) {
		return shortSlug(name)
	}
	name = norm.NFC.String(name) // macOS decomposes the names of files
	return strings.TrimPrefix(fmt.Sprintf("%s-%.6s", slugPrefix(asciiWords(name)), digest(name)), "-")
}

// slugPrefix returns the beginning of a slug, which shortSlug never replaces.
func slugPrefix(text string) string { return strings.TrimRight(text[:min(len(text), 25)], "-") }
