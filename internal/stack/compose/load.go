package compose

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file contains the main steps of Load. The Compose files are first merged into a "model", a tree of plain maps and slices to which the
// overrides are applied. compose-go then builds its typed project from that model, and order.go converts the services.

// reader holds the state of one call to Load or Inspect. It has three maps of variables:
//   - r.Variables (from Input) holds only the stack's Terraform argument `variables`.
//   - r.variables (from scanner) holds all variables, including secrets and those from env files. In it, PWD is ".".
//   - r.markedVariables is r.variables with pwdMark as PWD, for compose-go; see parse.
type reader struct {
	Input
	*scanner
	hasIncludes          bool                    // the project uses include
	jobs                 map[string]writtenJob   // the services that the files declare as jobs
	preStartSteps        map[string]preStartStep // the services that stand for the steps of pre_start
	details              types.ConfigDetails     // the files and variables for compose-go
	project              *types.Project
	rawProject           map[string]any      // the merged Compose files, with variables substituted
	volumeOrigins        map[string]string   // by volume key: a description such as "the volume data" or "the folder config"
	ignoredKeys          map[string][]string // by ignored key and its hint: the services, networks or volumes that use the key
	volumeFolders        map[string]string   // by volume key: the relative path or adopted folder that the volume replaces
	dockerFolders        map[string]string   // by volume key: the folder in which Docker stores the named volume
	replacedFolders      []string            // folders of the server that become volumes
	adoptableFolders     []string            // folders that would become volumes in a new stack, where none has been copied yet
	unprotectedDatabases []Database          // databases whose data a rollback can't restore
	env                  Env
	missingFolders       map[string]error // by volume key: the error for a mounted folder that is missing and must not be created
	// privateSubstitutions records each use of a variable that plans must not show, keyed by the text before substitution.
	privateSubstitutions map[string][]substitution
	guesses              guessState
}

// Load reads a project and converts its services. The returned error wraps an *Error for each problem. Load registers the secrets that it reads with
// the mask.Mask in ctx, so that they are hidden in later messages.
func Load(ctx context.Context, in Input) (*Project, error) {
	r, err := newReader(in)
	if err != nil {
		return nil, err
	}

	project, err := r.load(ctx)
	if err != nil {
		return nil, r.wrapIfUnsure(err)
	}
	r.assumeChangeOfUnknown(project)
	return project, nil
}

func newReader(in Input) (*reader, error) {
	if len(in.Files)+len(in.Contents) == 0 {
		return nil, &Error{Text: "no Compose file is given"}
	}

	files, err := newSource(in)
	if err != nil {
		return nil, err
	}

	in.Files = slices.Concat(in.Files, files.inlineNames)
	r := &reader{
		Input: in, volumeOrigins: map[string]string{}, ignoredKeys: map[string][]string{},
		volumeFolders: map[string]string{}, dockerFolders: map[string]string{}, missingFolders: map[string]error{},
		privateSubstitutions: map[string][]substitution{},
		scanner: &scanner{
			source: files, projectFolder: filepath.Dir(absPath(files.terraformRoot, in.Files[0])),
			locations: map[string]string{}, scannedFiles: map[string]bool{},
		},
	}
	r.setUnknownMarkers()
	return r, nil
}

func (r *reader) load(ctx context.Context) (*Project, error) {
	var services []Service
	defer func() { r.hideSecrets(mask.Of(ctx), services) }() // also on failure, because an error may quote a secret

	if err := r.parse(ctx); err != nil {
		return nil, err
	}
	if err := r.checkCount(r.project.ServiceNames(), MaxServices, "services"); err != nil {
		return nil, err
	}

	services, err := r.convertServices()
	if err != nil {
		return nil, err
	}
	if err := r.checkUnused(services); err != nil {
		return nil, err
	}

	r.noteOverrideFile()
	hasNestedFiles := len(r.scannedFiles) > len(r.Files) // through include or extends
	notes := slices.Concat(r.ignoredNotes(), r.differenceNotes(services), r.notes)
	return &Project{
		Services: services, Digest: projectDigest(services), Notes: notes, Folders: r.volumeFolders, Env: r.env,
		DatabaseFolders: r.databaseFolders(),
		MissingFolders:  r.missingFolders, Overlays: r.overlayNetworks(), InactiveProfiles: r.inactiveProfiles(), DockerFolders: r.dockerFolders,
		NestsPWD: hasNestedFiles && (r.anyFileContains("$PWD") || r.anyFileContains("${PWD")),
	}, nil
}

func projectDigest(services []Service) string {
	var all []any
	for _, s := range services {
		all = append(all, s.Name, s.Keys, s.Aliases)
	}
	return digest(all...)
}

// noteOnce adds a warning that plans stop showing after the next apply.
func (s *scanner) noteOnce(title, format string, args ...any) {
	s.notes.Add(app.Warning{Title: title, Text: fmt.Sprintf(format, args...), Kind: app.ShownOnce})
}

// noEffectNote returns a warning about a setting or file that has no effect.
func noEffectNote(title, format string, args ...any) app.Warning {
	return app.Warning{Title: title, Text: fmt.Sprintf(format, args...), Kind: app.ShownOnce, WithoutEffect: true}
}

// differenceNote returns a warning that the given services behave differently than in Docker.
func differenceNote(services []string, format string, args ...any) app.Warning {
	return app.Warning{Title: Differs, About: services, Text: fmt.Sprintf(format, args...), Kind: app.ShownOnce}
}

// OverrideNames lists the names of the override file that `docker compose` reads automatically when it is run without -f.
var OverrideNames = []string{"compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml"}

// noteOverrideFile warns about an override file that Docker would read, but that is not among the stack's files.
func (r *reader) noteOverrideFile() {
	for _, name := range OverrideNames {
		file := filepath.Join(r.projectFolder, name)
		if _, err := os.Stat(file); err == nil && !r.scannedFiles[file] {
			r.notes.Add(noEffectNote(NotRead, "`docker compose` would also read %[1]s. To use it, add %[1]q to the end of `files`.", r.displayPath(file)))
		}
	}
}

// parse reads the variables and the Compose files, applies the overrides, and sets r.rawProject and r.project.
func (r *reader) parse(ctx context.Context) (err error) {
	if err := r.readVariables(); err != nil {
		return err
	}

	r.details = types.ConfigDetails{WorkingDir: r.projectFolder, Environment: r.markedVariables}
	for _, name := range r.Files {
		file := absPath(r.terraformRoot, name)
		content, err := r.scan(file, r.projectFolder)
		if err != nil {
			return withLocation("", err)
		}
		r.details.ConfigFiles = append(r.details.ConfigFiles, types.ConfigFile{Filename: file, Content: content})
	}
	r.hasIncludes = r.locations["include"] != ""
	// Check the limit before compose-go spends time on a huge project.
	if err := r.checkCount(r.declaredNames("services"), MaxDeclared, "services in all profiles"); err != nil {
		return err
	}

	defer func() {
		if cause := recover(); cause != nil { // compose-go 2.16 panics on some values of the wrong type, before it validates them
			err = &Error{r.Files[0], fmt.Sprintf("a key has a value of the wrong type: %v", cause)}
		}
	}()
	// ${PWD} must mean the project's folder, but in an included or extended file, compose-go would resolve "." against that file's own folder. So while
	// it reads the files, ${PWD} is pwdMark, a made-up absolute path that it leaves alone. unmarkPWD changes that to "." afterwards.
	r.rawProject, err = loader.LoadModelWithContext(ctx, r.details, r.configureLoader)
	r.variables = unmarkPWDInValues(r.markedVariables) // compose-go has added COMPOSE_PROJECT_NAME
	if err != nil {
		if strings.Contains(err.Error(), "invalid spec") { // such as ":/data", for which an unset variable is the likely cause
			everyService := func(string) bool { return true }
			return cmp.Or(r.checkUnset(everyService), r.explainError(err))
		}
		return r.explainError(err)
	}

	r.rawProject = asMap(mapStrings(r.rawProject, unmarkPWD))
	if err := r.moveJobsToServices(); err != nil {
		return err
	}
	if err := r.applyOverrides(); err != nil {
		return err
	}
	r.resolveContainerNetworkModes()
	if err := r.addPreStartSteps(); err != nil {
		return err
	}

	r.project, err = r.buildProject(r.details)
	if err != nil {
		return r.explainError(err)
	}
	isEnabled := func(name string) bool { return r.project.Services[name].Name != "" }
	return r.checkUnset(isEnabled)
}

// checkCount returns an error if there are more than limit services. what describes them in the message.
func (r *reader) checkCount(services []string, limit int, what string) error {
	if len(services) <= limit {
		return nil
	}
	return &Error{r.locate("services." + services[limit]), fmt.Sprintf("the project exceeds the limit of %d %s. Split it into several stacks", limit, what)}
}

var errDollar = errors.New("it has a dollar sign that begins no valid variable. Write $$ for a dollar sign")

// configureLoader sets the options of compose-go. It also replaces the variable substitution, in order to handle unknown variables, record the use of
// private and unset variables, and limit the total size of the values.
func (r *reader) configureLoader(o *loader.Options) {
	const overridesFiles = true // the stack's name takes precedence over a top-level name
	o.SetProjectName(r.Name, overridesFiles)
	o.ResolvePaths = false
	o.SkipResolveEnvironment = true
	o.SkipResolveLabels = true
	o.Profiles = r.activeProfiles()

	size := 0 // bytes in all substituted values so far
	o.Interpolate.Substitute = func(written string, lookUp template.Mapping) (string, error) {
		var private []privateValue
		text, err := r.substituteUnknown(written, func(name string) (string, bool) {
			value, set := lookUp(name)
			if public, _ := r.lookUpPublic(name); value != public { // the value comes from a secret or an env file
				private = append(private, privateValue{name: name, value: unmarkPWD(value)})
			}
			if !set && !slices.Contains(r.env.Unset, name) {
				r.env.Unset = append(r.env.Unset, name)
			}
			if size += len(value); size > MaxExpansion { // this callback can't fail, so the error is set below
				return "", set
			}
			return value, set
		})

		if errors.As(err, new(*template.InvalidTemplateError)) { // the original error quotes the value, which may be a password
			err = errDollar
		}
		if size > MaxExpansion {
			err = fmt.Errorf("the values of the variables exceed the limit of %d MiB", MaxExpansion>>20)
		}
		if len(private) > 0 {
			r.privateSubstitutions[written] = append(r.privateSubstitutions[written], substitution{unmarkPWD(text), private})
		}
		return r.resolvePWD(written, text), err // a path under include or extends gets the real folder, because compose-go has to open that file
	}
}

// mapStrings returns a deep copy of a model, with convert applied to every string and every map key.
func mapStrings(v any, convert func(string) string) any {
	switch v := v.(type) {
	case string:
		return convert(v)
	case map[string]any:
		all := make(map[string]any, len(v))
		for key, item := range v {
			all[convert(key)] = mapStrings(item, convert)
		}
		return all
	case []any:
		all := make([]any, len(v))
		for n, item := range v {
			all[n] = mapStrings(item, convert)
		}
		return all
	}
	return v
}

// These patterns extract the key or value that an error message of compose-go is about.
var (
	errorPath  = regexp.MustCompile(`\b(?:services|jobs|volumes|networks|configs|secrets)(?:\.[\w.-]+|\[[\w.-]+\])+|service "[^"]+"|cycle detected: [\w.-]+`)
	errorKey   = regexp.MustCompile(`additional properties '([^']+)'`)
	errorValue = regexp.MustCompile(`: ([^:\s]\S*)$`)
	toKeyPath  = strings.NewReplacer("[", ".", "]", "", `service "`, "services.", `"`, "", "cycle detected: ", "services.")
)

// explainError adds the file and line to an error from compose-go, and rewords some common messages.
func (r *reader) explainError(err error) error {
	text := strings.TrimSuffix(strings.ReplaceAll(unmarkPWD(err.Error()), r.terraformRoot+string(filepath.Separator), ""), ": invalid compose project")
	key := toKeyPath.Replace(errorPath.FindString(text))
	if m := errorKey.FindStringSubmatch(text); m != nil {
		key = strings.TrimPrefix(key+"."+m[1], ".")
	}

	where := r.locate(key)
	if m := errorValue.FindStringSubmatch(text); where == "" && m != nil { // the message names no key, so search the files for its value
		if n := slices.IndexFunc(r.scalars, func(v scalar) bool {
			return strings.Contains(strings.ToLower(r.substitute(v.text)), strings.ToLower(m[1]))
		}); n >= 0 {
			where = r.scalars[n].location
		}
	}
	if where == "" {
		where = r.displayPath(absPath(r.terraformRoot, r.Files[0]))
	}

	switch inactive := r.explainInactive(text); { // a better message if the cause is a service in an inactive profile
	case inactive != "":
		text = inactive
	case renderer.HasPlaceholder(text): // a secret's value is only a placeholder here, which is not valid for most keys
		text = renderer.NamePlaceholders(text) + ". " + secretAdvice
	case strings.HasSuffix(text, " false schema"): // compose-go's message for an unknown key
		text = "Compose has no key " + key + ". Check its spelling and its indentation"
	case strings.Contains(text, "required variable"):
		text += ". " + UnsetAdvice + ", `secrets_wo` or .env"
	}
	return &Error{where, text}
}

// UnsetAdvice begins the advice in each error about a variable without a value.
const UnsetAdvice = "Set it in `variables`"

const secretAdvice = "A secret works only in environment, command, entrypoint, healthcheck, configs, secrets and the options of a share. " +
	"Move this value to `variables`"

// asMap returns a node of the model as a map, or nil if the node is not a map.
func asMap(v any) map[string]any {
	m, _ := v.(map[string]any)
	return m
}

// applyOverrides changes the model according to Input.Overrides: it replaces images, and removes ignored keys, ignored mounts and skipped services.
func (r *reader) applyOverrides() error {
	services := asMap(r.rawProject["services"])
	names := slices.Sorted(maps.Keys(services))
	for _, name := range slices.Sorted(maps.Keys(r.Overrides)) {
		service := asMap(services[name])
		if service == nil {
			return &Error{Text: fmt.Sprintf("overrides has %q, but the services are: %s", name, strings.Join(names, ", "))}
		}
		steps, _ := service["pre_start"].([]any) // each has inherited the keys of the service
		if image := r.Overrides[name].Image; image != "" {
			for _, step := range steps {
				if asMap(step)["image"] == service["image"] {
					asMap(step)["image"] = image
				}
			}
			service["image"] = image
			delete(service, "build")
			delete(service, "pull_policy")
		}
		for _, key := range r.Overrides[name].Ignore {
			mounts, _ := service["volumes"].([]any)
			n := slices.IndexFunc(mounts, func(m any) bool { return asMap(m)["target"] == path.Clean(key) })
			switch _, has := service[key]; {
			case n >= 0:
				service["volumes"] = slices.Delete(mounts, n, n+1)
			case has, key == "healthcheck": // healthcheck is always accepted, because ignoring it also disables the image's check
				delete(service, key)
				for _, step := range steps {
					delete(asMap(step), key)
				}
			default:
				return &Error{r.locate("services." + name),
					fmt.Sprintf("overrides.%s.ignore has %q, but the service has no such key, and no mount at this path", name, key)}
			}
		}
	}

	for name, o := range r.Overrides {
		if o.Skip {
			delete(services, name)
			for _, other := range services {
				delete(asMap(asMap(other)["depends_on"]), name)
			}
		}
	}
	return nil
}

// checkUnused returns an error for a secret that no service uses, because the service that it was meant for would then run with a default password. An
// unused variable only causes a note.
func (r *reader) checkUnused(services []Service) error {
	// A secret is in use if its placeholder appears anywhere in the converted services, or in the labels that the Docker socket reports.
	text, err := json.Marshal(services)
	if err != nil {
		return err
	}

	labelAdvice := ""
	for _, s := range services {
		text = append(text, s.listing.Text()...)
		if len(s.listing.SecretLabels) > 0 {
			labelAdvice = ". If only a label has it, add " + listing.ShareLine + " to the stack"
		}
	}

	for _, name := range slices.Sorted(slices.Values(r.Secrets)) {
		if !strings.Contains(string(text), renderer.SecretPlaceholder(name)) {
			return &Error{Text: fmt.Sprintf("no service uses the secret %[1]s. "+
				"Write ${%[1]s} in a Compose file or an env file, or remove it from secrets_wo%s", name, labelAdvice)}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(r.Variables)) {
		if name != "COMPOSE_PROFILES" && !r.anyFileContains(name) {
			r.notes.Addf(Variables, "no file uses the variable %[1]s. To pass it to a service, list it under `environment` in a further Compose file.", name)
		}
	}
	return nil
}
