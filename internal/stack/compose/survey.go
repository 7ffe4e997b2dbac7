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

// Inspection describes a project in Docker, also if Load refuses its files.
type Inspection struct {
	Name     string             // from the files or COMPOSE_PROJECT_NAME; may be empty
	UsesName bool               // the files have ${COMPOSE_PROJECT_NAME}
	Services []InspectedService // none if the files are invalid
	Files    []string           // the Compose files that were read
	Extended []string           // those of them that only extends names
	EnvFiles []string           // of the services
	Profiles []string           // the active ones
	Unset    []string           // the variables that have neither a value nor a default
	Empty    []string           // those that the Compose files use, and an env file leaves empty
	Exposed  map[string]string  // the secrets that are a part of a mount's path, by their variables

	// These are as the files write them, so invalid files have them too.
	Declared      []string // the names of the services
	WrittenMounts []string
}

// InspectedService is a service of a Inspection.
type InspectedService struct {
	Name, Image   string
	Replicas      int
	Builds        bool
	GPU           GPU
	HasSocket     bool     // it mounts Docker's socket
	HasDockerHost bool     // it has that variable
	NeedsCard     bool     // it needs HostNetwork.Parent
	NeedsProfile  []string // its profiles, unless one is active
	VolumesFrom   []string
	Mounts        []Mount
}

// Mount is an entry of a service's volumes, other than a tmpfs.
type Mount struct {
	Kind            MountKind
	Source          string // an absolute path, or else its key in the argument volumes; empty for an anonymous volume
	Volume          string // its name in Docker
	Target, Subpath string
	Propagation     string
	ReadOnly        bool
}

// MountKind names the kind of a Mount's source.
type MountKind int

// The kinds of mounts.
const (
	BindMount     MountKind = iota // also a volume that stands for a folder
	VolumeMount                    // a volume of the project
	ExternalMount                  // a volume that the project doesn't create
	DockerMount                    // Docker's socket or its own files
	OtherMount                     // such as a share
)

// Inspect reads as much of a project as it can. Load tells what is wrong.
func Inspect(ctx context.Context, in Input) Inspection {
	r, err := newReader(in)
	if err != nil {
		return Inspection{}
	}
	err = r.parse(ctx)
	s := r.surveyTexts()
	if err != nil {
		return s
	}

	all := r.project.AllServices()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		s.Services = append(s.Services, r.surveyService(all[name]))
		for _, file := range all[name].EnvFiles {
			s.EnvFiles = addOnce(s.EnvFiles, under(r.folder, file.Path))
			_, _ = r.text(under(r.folder, file.Path)) // for mentions
		}
	}
	s.UsesName = r.mentions("${COMPOSE_PROJECT_NAME") || r.mentions("$COMPOSE_PROJECT_NAME")
	return s
}

func addOnce(all []string, text string) []string {
	if slices.Contains(all, text) {
		return all
	}
	return append(all, text)
}

var requiredVariable = regexp.MustCompile(`\$\{(\w+):?\?[^}]*\}`)

func (r *reader) surveyTexts() Inspection {
	s := Inspection{Name: r.writtenName(), Files: slices.Sorted(maps.Keys(r.seen)), Extended: r.extended, Profiles: r.activeProfiles()}
	s.Declared = r.declared("services")
	s.Unset = r.unsetInEnv
	s.Exposed = map[string]string{}
	for _, v := range r.values {
		s.Unset = append(s.Unset, r.unset(requiredVariable.ReplaceAllString(v.text, "$${$1}"))...)
		for _, m := range plainVariable.FindAllStringSubmatch(v.text, -1) {
			if text, isSet := r.lookUp(m[1] + m[2]); isSet && text == "" {
				s.Empty = addOnce(s.Empty, m[1]+m[2])
			}
		}

		isInVolumes := len(v.path) > 3 && v.path[0] == "services" && v.path[2] == "volumes"
		if isInVolumes && (len(v.path) == 4 || v.path[4] == "source") {
			s.WrittenMounts = addOnce(s.WrittenMounts, v.text)
			maps.Copy(s.Exposed, r.secretsIn(v.text))
		}
	}
	return s
}

// secretsIn returns the variables of a text that have the name of a secret, and no path or file as their value.
func (r *reader) secretsIn(written string) map[string]string {
	all := map[string]string{}
	for _, s := range r.withheld[written] {
		for _, v := range s.variables {
			if secretVariable.MatchString(v.name) && !likePath.MatchString(v.name+"="+v.text) {
				all[v.name] = v.text
			}
		}
	}
	return all
}

var likePath = regexp.MustCompile(`(?i)^\w*(=[./~]|(file|path|dir|folder|volume)=|=.*\.\w{2,4}$|=$)`)

func (r *reader) surveyService(config types.ServiceConfig) InspectedService {
	s := InspectedService{Name: config.Name, Image: config.Image, Replicas: config.GetScale(), Builds: config.Build != nil}
	s.NeedsProfile = r.project.DisabledServices[config.Name].Profiles
	s.NeedsCard = config.NetworkMode == "host"
	s.GPU, _ = gpuOf(config)
	s.HasSocket = config.UseAPISocket || slices.ContainsFunc(config.Volumes, isSocketMount)
	_, s.HasDockerHost = config.Environment["DOCKER_HOST"]
	for _, from := range config.VolumesFrom {
		name, _, _ := strings.Cut(from, ":")
		s.VolumesFrom = append(s.VolumesFrom, name)
	}

	for _, v := range config.Volumes {
		if v.Type != types.VolumeTypeTmpfs && !isTimeZone(v.Target) {
			s.Mounts = append(s.Mounts, r.surveyMount(v))
		}
	}
	return s
}

func (r *reader) surveyMount(v types.ServiceVolumeConfig) Mount {
	m := Mount{Source: v.Source, Target: v.Target, ReadOnly: v.ReadOnly, Propagation: cmp.Or(v.Bind, &types.ServiceVolumeBind{}).Propagation}
	volume := r.project.Volumes[v.Source]
	subpath := mount{ServiceVolumeConfig: v}.subpath()

	switch {
	case v.Type == types.VolumeTypeBind && isOfDocker(v.Source):
		m.Kind = DockerMount
	case v.Type == types.VolumeTypeBind:
		m.Source = asFolder(r.withTilde(v.Source))
	case isBind(volume.DriverOpts):
		m.Source = asFolder(volume.DriverOpts["device"] + subpath)
	case v.Type != types.VolumeTypeVolume, len(volume.DriverOpts) > 0, cmp.Or(volume.Driver, "local") != "local":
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

// asFolder returns a path in a form that no name of a volume has.
func asFolder(source string) string {
	name := path.Clean(filepath.ToSlash(source))
	if first, _, _ := strings.Cut(name, "/"); slices.Contains([]string{"", ".", ".."}, first) || strings.HasPrefix(name, "~") {
		return name
	}
	return "./" + name
}

// ListedFiles returns those in the variable COMPOSE_FILE of an env file; none if that can't be read.
func ListedFiles(envFile string) (all []string) {
	r, err := newReader(Input{Root: filepath.Dir(envFile), Files: []string{envFile}, EnvFiles: []string{envFile}})
	if err != nil || r.readVariables() != nil {
		return nil
	}

	separator := cmp.Or(r.variables["COMPOSE_PATH_SEPARATOR"], string(filepath.ListSeparator))
	for name := range strings.SplitSeq(r.variables["COMPOSE_FILE"], separator) {
		if name != "" {
			all = append(all, under(r.folder, name))
		}
	}
	return all
}
