package renderer

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Check returns all problems of an App. If the arguments are valid, it also checks that the App can be rendered. The
// parameters must have passed CheckParams.
func Check(r Renderer, a App) []Problem {
	problems := slices.Concat(CheckArguments(r, a), CheckUpstreams(r.Type(), a), Validate(r, a))
	if len(problems) > 0 {
		return problems
	}
	spec, err := r.Desired(a, app.Identity{App: a.Name, Replica: "0"})
	if err != nil {
		return []Problem{{"params", "Invalid App", sentence(err)}}
	}
	if _, reloads := r.(Reloader); !reloads && len(spec.InPlace.Files) > 0 {
		return []Problem{{"type", "App type is broken", fmt.Sprintf("The type %s has files to reload but does not support reloads. This is a bug in the provider: please report it.", r.Type().Name)}}
	}
	return nil
}

// Validate runs the App type's own validation, if it has any. The App may have unknown arguments.
func Validate(r Renderer, a App) []Problem {
	if v, ok := r.(Validator); ok {
		if err := v.Validate(a); err != nil {
			return []Problem{problemOf(err)}
		}
	}
	return nil
}

// CheckArguments validates each argument in isolation, so it works even while other arguments are unknown.
func CheckArguments(r Renderer, a App) []Problem {
	problems := slices.Concat(CheckApp(a), checkVolumeFiles(r, a), checkStableName(r, a))
	if injector, ok := r.(Injector); ok {
		for _, name := range slices.Sorted(maps.Keys(injector.Inject(app.Identity{}))) {
			if _, given := a.Environment[name]; given {
				problems = append(problems, Problem{"environment." + name, "Reserved environment variable",
					fmt.Sprintf("The provider sets %s for instances of type %s: remove it.", name, r.Type().Name)})
			}
		}
	}
	if a.Floating != nil && !r.Type().Floats {
		problems = append(problems, Problem{"endpoint.vrrp", "VRRP not supported",
			fmt.Sprintf("Apps of type %s do not support endpoint.vrrp: remove it. To use VRRP, move the endpoint to an App of type haproxy that forwards to this App.", r.Type().Name)})
	}
	return problems
}

// problemOf returns the Problem that err wraps. Any other error becomes a Problem with the path "params".
func problemOf(err error) Problem {
	var p Problem
	if errors.As(err, &p) {
		return p
	}
	return Problem{"params", "Invalid parameters", sentence(err)}
}

func sentence(err error) string { return strings.TrimSuffix(err.Error(), ".") + "." }

// CheckApp returns the problems in the parts that all types share: environment, configuration, limits, files, profiles
// and health.
func CheckApp(a App) []Problem {
	return slices.Concat(checkEnvironment(a.Environment), checkConfig(a.Config), checkLimits(a.Limits), checkFiles(a.Files),
		checkProfiles(a.Profiles), checkHealth(a.Health), checkLifecycle(a))
}

var environmentName = regexp.MustCompile(`^\w[\w.:\[\]-]*$`)

// identityPrefix is the prefix of the environment variables that app.Identity defines.
const identityPrefix = "HOMELABOPS_"

func checkEnvironment(environment map[string]string) []Problem {
	var problems []Problem
	for _, name := range slices.Sorted(maps.Keys(environment)) {
		at := "environment." + name
		switch {
		case !environmentName.MatchString(name):
			problems = append(problems, Problem{at, "Invalid environment variable",
				fmt.Sprintf("%q is not a valid name: use letters, digits and _ . : - [ ], and begin with a letter, digit or underscore.", name)})
		case strings.HasPrefix(name, identityPrefix):
			problems = append(problems, Problem{at, "Reserved environment variable",
				fmt.Sprintf("Variables that begin with %[2]s are reserved for the provider: remove %[1]s.", name, identityPrefix)})
		case strings.ContainsAny(environment[name], "\x00\n\r"):
			// Incus writes each variable as one line of the container's configuration.
			problems = append(problems, Problem{at, "Invalid environment variable",
				fmt.Sprintf("The value of %s contains a line break or a NUL character: use a file instead.", name)})
		}
	}
	return problems
}

func checkConfig(config map[string]string) []Problem {
	var problems []Problem
	for _, key := range slices.Sorted(maps.Keys(config)) {
		at := fmt.Sprintf("config[%q]", key)
		refuse := func(detail string) {
			problems = append(problems, Problem{at, "Reserved configuration key", key + ": " + detail})
		}
		switch {
		case key == "" || strings.ContainsFunc(key, unicode.IsSpace) || strings.ContainsFunc(key, unicode.IsControl):
			problems = append(problems, Problem{at, "Invalid configuration key", fmt.Sprintf("%q is not a valid configuration key: it must not be empty or contain spaces or control characters.", key)})
		case app.IsReservedKey(key):
			refuse("keys that begin with " + app.TagPrefix + " are reserved for the provider.")
		case strings.HasPrefix(key, "environment."):
			refuse("use environment = { " + strings.TrimPrefix(key, "environment.") + " = … } instead.")
		case strings.HasPrefix(key, "limits."):
			refuse("use limits = { … } instead, which is updated in place.")
		case IsContainerKey(key):
			refuse("use command, user or working_dir instead.")
		case strings.HasPrefix(key, "volatile."), strings.HasPrefix(key, "image."):
			refuse("Incus sets this key: remove it.")
		}
	}
	return problems
}

func checkLimits(limits map[string]string) []Problem {
	var problems []Problem
	for _, key := range slices.Sorted(maps.Keys(limits)) {
		if rest, ok := strings.CutPrefix(key, "limits."); !ok || rest == "" || strings.ContainsFunc(key, unicode.IsSpace) {
			problems = append(problems, Problem{fmt.Sprintf("limits[%q]", key), "Invalid limit", fmt.Sprintf("%q is not a limits.* key of Incus.", key)})
		}
	}
	return problems
}

// shadowed lists the mount points of the kernel's file systems. When an instance starts, the mounts hide any files in these
// folders.
var shadowed = []string{"/dev", "/proc", "/sys"}

func checkFiles(files []File) []Problem {
	var problems []Problem
	seen := map[string]bool{}
	for _, f := range files {
		at := fmt.Sprintf("files[%q]", f.Path)
		if err := CheckPath(f.Path); err != nil {
			problems = append(problems, Problem{at, "Invalid file path", sentence(err)})
			continue
		}
		if seen[f.Path] {
			problems = append(problems, Problem{at, "Duplicate file", fmt.Sprintf("files contains %s more than once.", f.Path)})
		}
		seen[f.Path] = true
		if f.Mode < 0 || f.Mode > 0o7777 {
			problems = append(problems, Problem{at, "Invalid file mode", fmt.Sprintf("The mode %#[2]o of %[1]s is not between 0 and 07777.", f.Path, f.Mode)})
		}
		if f.UID < 0 || f.GID < 0 {
			problems = append(problems, Problem{at, "Invalid file owner", fmt.Sprintf("The user %[2]d and group %[3]d of %[1]s must be 0 or more.", f.Path, f.UID, f.GID)})
		}
	}
	for _, f := range files {
		for parent := path.Dir(f.Path); len(parent) > 1; parent = path.Dir(parent) {
			if seen[parent] {
				problems = append(problems, Problem{fmt.Sprintf("files[%q]", f.Path), "Invalid file path",
					fmt.Sprintf("%s is inside %s, which is also a file.", f.Path, parent)})
			}
		}
	}
	return problems
}

// CheckPath returns an error unless p is a clean, absolute file path outside /dev, /proc and /sys.
func CheckPath(p string) error {
	switch {
	case !strings.HasPrefix(p, "/"):
		return fmt.Errorf("path %q is not absolute: begin with a slash", p)
	case strings.ContainsFunc(p, unicode.IsControl):
		return fmt.Errorf("path %q contains a control character", p)
	case p == "/" || path.Clean(p) != p:
		return fmt.Errorf("path %q is invalid: use a path below /, without double slashes, trailing slashes or folders named \".\" or \"..\"", p)
	}
	for _, folder := range shadowed {
		if app.PathIsWithin(p, folder) {
			return fmt.Errorf("path %q is in %s, which the kernel provides: use another folder", p, folder)
		}
	}
	return nil
}

// IsPath returns an error if a parameter's value is not a valid file path. Use it as Param.Check.
func IsPath(v any) error {
	if err := CheckPath(v.(string)); err != nil {
		return fmt.Errorf("is not valid: %w", err)
	}
	return nil
}

func checkProfiles(profiles []string) []Problem {
	var problems []Problem
	seen := map[string]bool{}
	for _, p := range profiles {
		if p == "" || seen[p] {
			problems = append(problems, Problem{"profiles", "Invalid profile", fmt.Sprintf("profiles contains an empty or repeated name: %q.", p)})
		}
		seen[p] = true
	}
	return problems
}

// IsReservedVariable reports whether a configuration key sets an environment variable whose name is reserved for the provider.
func IsReservedVariable(key string) bool {
	return strings.HasPrefix(key, "environment."+identityPrefix)
}
