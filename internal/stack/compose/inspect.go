package compose

import (
	"cmp"
	"context"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// This file describes a Compose project as Docker sees it, without converting it. The command `homelabops init` uses the result to migrate existing
// projects from Docker.

// Inspection describes a Compose project. It is available even for files that Load rejects.
type Inspection struct {
	Name     string             // project name from the files or COMPOSE_PROJECT_NAME; may be empty
	UsesName bool               // the files use ${COMPOSE_PROJECT_NAME}
	Services []InspectedService // empty if the files can't be parsed
	Files    []string           // the Compose files that were read
	Extended []string           // those of Files that are only referenced by extends
	EnvFiles []string           // files under env_file in any service
	Profiles []string           // active profiles
	Networks map[string]string  // the key of each network, by its name in Docker
	Unset    []string           // variables that have neither a value nor a default
	Empty    []string           // variables that the Compose files use, and that are set to the empty string
	Exposed  map[string]string  // by variable name: apparent secrets that are used in the path of a mount

	// These fields hold text as it is written in the files, so they are set even if the project is invalid.
	Declared      []string // names of the services
	WrittenMounts []string // entries under volumes in any service; only the source for the long syntax
}

// InspectedService describes one service in an Inspection.
type InspectedService struct {
	Name, Image     string
	Replicas        int
	Builds          bool
	GPU             GPU
	HasSocket       bool     // the service mounts Docker's socket
	HasDockerHost   bool     // the service sets DOCKER_HOST
	UsesHostNetwork bool     // the service uses network_mode: host, so it needs HostNetwork.Parent
	NeedsProfile    []string // the service's profiles, if none of them is active
	VolumesFrom     []string
	Mounts          []Mount
	ContainerName   string
	Zone            string // the variable TZ
	Labels          map[string]string

	// These fields are only set in a project with labels of Ofelia. They hold the service's keys, labels and variables before the substitution.
	Written                           map[string]any
	WrittenLabels, WrittenEnvironment map[string]string
}

// Mount is an entry of a service's volumes, other than a tmpfs.
type Mount struct {
	Kind            MountKind
	Source          string // an absolute path, or else the key for the stack's argument volumes; empty for an anonymous volume
	Volume          string // name of the volume in Docker
	Target, Subpath string
	Propagation     string
	ReadOnly        bool
}

// MountKind names the kind of a Mount's source.
type MountKind int

// The kinds of mounts.
const (
	BindMount     MountKind = iota // a bind mount, or a named volume with the bind option
	VolumeMount                    // a volume of the project
	ExternalMount                  // a volume that the project doesn't create
	DockerMount                    // Docker's socket or its own files
	OtherMount                     // anything else, such as a network share
)

// Inspect reads as much of a project as it can. It reports no errors; use Load to find out what is wrong.
func Inspect(ctx context.Context, in Input) Inspection {
	r, err := newReader(in)
	if err != nil {
		return Inspection{}
	}
	err = r.parse(ctx)
	s := r.inspectScalars()
	if err != nil {
		return s
	}

	all := r.project.AllServices()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		s.Services = append(s.Services, r.inspectService(all[name]))
		for _, file := range all[name].EnvFiles {
			s.EnvFiles = appendUnique(s.EnvFiles, absPath(r.projectFolder, file.Path))
			_, _ = r.readText(absPath(r.projectFolder, file.Path)) // read the file, so that r.anyFileContains searches it too
		}
	}
	s.Networks = map[string]string{}
	for key, network := range r.project.Networks {
		s.Networks[network.Name] = key
	}
	if r.anyFileContains("ofelia.") {
		r.addWritten(ctx, s.Services)
	}
	s.UsesName = r.anyFileContains("${COMPOSE_PROJECT_NAME") || r.anyFileContains("$COMPOSE_PROJECT_NAME")
	return s
}

func appendUnique(all []string, text string) []string {
	if slices.Contains(all, text) {
		return all
	}
	return append(all, text)
}

// requiredVariable matches ${NAME:?message} and ${NAME?message}.
var requiredVariable = regexp.MustCompile(`\$\{(\w+):?\?[^}]*\}`)

// inspectScalars returns the parts of an Inspection that only need the scanned text of the files, and not a valid project.
func (r *reader) inspectScalars() Inspection {
	s := Inspection{Name: r.composeProjectName(), Files: slices.Sorted(maps.Keys(r.scannedFiles)), Extended: r.extendedFiles, Profiles: r.activeProfiles()}
	s.Declared = r.declaredNames("services")
	s.Unset = r.unsetInEnv
	s.Exposed = map[string]string{}
	for _, v := range r.scalars {
		plainText := requiredVariable.ReplaceAllString(v.text, "$${$1}") // ${NAME:?message} becomes ${NAME}, which unsetVariables recognizes
		s.Unset = append(s.Unset, r.unsetVariables(plainText)...)
		for _, m := range plainVariable.FindAllStringSubmatch(v.text, -1) {
			name := m[1] + m[2] // from $NAME or from ${NAME}
			if text, isSet := r.lookUp(name); isSet && text == "" {
				s.Empty = appendUnique(s.Empty, name)
			}
		}

		isInVolumes := len(v.keyPath) > 3 && v.keyPath[0] == "services" && v.keyPath[2] == "volumes"
		if isInVolumes && (len(v.keyPath) == 4 || v.keyPath[4] == "source") { // the short syntax, or source in the long syntax
			s.WrittenMounts = appendUnique(s.WrittenMounts, v.text)
			maps.Copy(s.Exposed, r.secretsIn(v.text))
		}
	}
	return s
}

// secretsIn returns the variables from env files or secrets that a text uses and that seem to be secrets: their name suggests a secret, and they
// don't look like a path.
func (r *reader) secretsIn(written string) map[string]string {
	all := map[string]string{}
	for _, s := range r.privateSubstitutions[written] {
		for _, v := range s.variables {
			if secretVariable.MatchString(v.name) && !pathLikeVariable.MatchString(v.name+"="+v.value) {
				all[v.name] = v.value
			}
		}
	}
	return all
}

// pathLikeVariable matches "NAME=VALUE" if the value is empty, or if the name or the value suggests a path.
var pathLikeVariable = regexp.MustCompile(`(?i)^\w*(=[./~]|(file|path|dir|folder|volume)=|=.*\.\w{2,4}$|=$)`)

func (r *reader) inspectService(config types.ServiceConfig) InspectedService {
	s := InspectedService{Name: config.Name, Image: config.Image, Replicas: config.GetScale(), Builds: config.Build != nil}
	s.NeedsProfile = r.project.DisabledServices[config.Name].Profiles
	s.UsesHostNetwork = config.NetworkMode == "host"
	s.ContainerName, s.Labels = config.ContainerName, config.Labels
	s.Zone = config.Environment.Resolve(r.lookUp).ToMapping()["TZ"]
	s.GPU, _ = gpuOf(config)
	s.HasSocket = config.UseAPISocket || slices.ContainsFunc(config.Volumes, isSocketMount)
	_, s.HasDockerHost = config.Environment["DOCKER_HOST"]
	for _, from := range config.VolumesFrom {
		name, _, _ := strings.Cut(from, ":")
		s.VolumesFrom = append(s.VolumesFrom, name)
	}

	for _, v := range config.Volumes {
		if v.Type != types.VolumeTypeTmpfs && !isTimeZone(v.Target) { // Load ignores the mounts of time zone files
			s.Mounts = append(s.Mounts, r.inspectMount(v))
		}
	}
	return s
}

func (r *reader) inspectMount(v types.ServiceVolumeConfig) Mount {
	m := Mount{Source: v.Source, Target: v.Target, ReadOnly: v.ReadOnly, Propagation: cmp.Or(v.Bind, &types.ServiceVolumeBind{}).Propagation}
	volume := r.project.Volumes[v.Source]
	subpath := mount{ServiceVolumeConfig: v}.subpath()

	switch {
	case v.Type == types.VolumeTypeBind && needsDockerDaemon(v.Source):
		m.Kind = DockerMount
	case v.Type == types.VolumeTypeBind:
		m.Source = explicitPath(r.restoreTilde(v.Source))
	case isBindVolume(volume.DriverOpts):
		m.Source = explicitPath(volume.DriverOpts["device"] + subpath)
	case v.Type != types.VolumeTypeVolume, len(volume.DriverOpts) > 0, cmp.Or(volume.Driver, "local") != "local": // not a plain local volume
		m.Kind = OtherMount
	default:
		m.Kind = VolumeMount
		m.Volume = volume.Name
		m.Subpath = subpath
		if volume.External {
			m.Kind = ExternalMount
		}
	}
	return m
}

// explicitPath cleans a path, and adds "./" if it could otherwise be mistaken for the name of a volume.
func explicitPath(source string) string {
	name := path.Clean(filepath.ToSlash(source))
	if first, _, _ := strings.Cut(name, "/"); slices.Contains([]string{"", ".", ".."}, first) || strings.HasPrefix(name, "~") {
		return name
	}
	return "./" + name
}

// ListedFiles returns the absolute paths of the Compose files that COMPOSE_FILE lists in an env file. It returns nil if the env file can't be read.
func ListedFiles(envFile string) (all []string) {
	r, err := newReader(Input{Root: filepath.Dir(envFile), Files: []string{envFile}, EnvFiles: []string{envFile}})
	if err != nil || r.readVariables() != nil {
		return nil
	}

	separator := cmp.Or(r.variables["COMPOSE_PATH_SEPARATOR"], string(filepath.ListSeparator))
	for name := range strings.SplitSeq(r.variables["COMPOSE_FILE"], separator) {
		if name != "" {
			all = append(all, absPath(r.projectFolder, name))
		}
	}
	return all
}
