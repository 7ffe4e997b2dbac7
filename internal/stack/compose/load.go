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

// reader converts one project.
type reader struct {
	Input
	*scanner
	includes  bool
	project   *types.Project
	model     map[string]any    // the project as the files write it, merged
	keys      map[string]string // what each volume stands for, by its key
	ignored   map[string][]string
	relative  map[string]string // see Project.Folders
	inDocker  map[string]string // see Project.InDocker
	adopted   []string          // the folders that become volumes
	adoptable []string          // those that would without Input.Copied
	exposed   []Database
	env       Env
	settings  []Setting
	absent    map[string]error
	withheld  map[string][]substitution // the results of each text that has a private variable
	guesses   guesser
}

// Load reads a project. The error has an *Error for each problem. It gives the Mask of the context the secrets that it has read.
func Load(ctx context.Context, in Input) (*Project, error) {
	r, err := newReader(in)
	if err != nil {
		return nil, err
	}

	project, err := r.load(ctx)
	if err != nil {
		return nil, r.doubt(err)
	}
	r.markUndecided(project)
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
	in.Files = slices.Concat(in.Files, files.given)
	r := &reader{
		Input: in, keys: map[string]string{}, ignored: map[string][]string{},
		relative: map[string]string{}, inDocker: map[string]string{}, absent: map[string]error{}, withheld: map[string][]substitution{},
		scanner: &scanner{source: files, folder: filepath.Dir(under(files.root, in.Files[0])), places: map[string]string{}, seen: map[string]bool{}},
	}
	r.markUnknown()
	return r, nil
}

func (r *reader) load(ctx context.Context) (*Project, error) {
	var services []Service
	defer func() { r.hideSecrets(mask.Of(ctx), services) }() // an error may quote a value too
	if err := r.parse(ctx); err != nil {
		return nil, err
	}
	if err := r.checkCount(r.project.ServiceNames(), MaxServices, "services"); err != nil {
		return nil, err
	}
	services, err := r.services()
	if err != nil {
		return nil, err
	}
	if err := r.checkUsed(services); err != nil {
		return nil, err
	}
	r.noteOverrideFile()
	notes := slices.Concat(r.ignoredNotes(), r.differenceNotes(services), r.notes)
	return &Project{
		Services: services, Digest: digestOf(services), Notes: notes, Folders: r.relative, Env: r.env, Settings: r.settings, Absent: r.absent,
		Overlays: r.overlays(), Inactive: r.inactiveProfiles(), InDocker: r.inDocker,
		NestsPWD: len(r.seen) > len(r.Files) && (r.mentions("$PWD") || r.mentions("${PWD")),
	}, nil
}

func digestOf(services []Service) string {
	var all []any
	for _, s := range services {
		all = append(all, s.Name, s.Keys, s.Aliases)
	}
	return digest(all...)
}

func (s *scanner) note(title, format string, args ...any) {
	s.notes.Add(app.Warning{Title: title, Text: fmt.Sprintf(format, args...), Kind: app.Once})
}

func noEffect(title, format string, args ...any) app.Warning {
	return app.Warning{Title: title, Text: fmt.Sprintf(format, args...), Kind: app.Once, WithoutEffect: true}
}

func differs(services []string, format string, args ...any) app.Warning {
	return app.Warning{Title: Differs, About: services, Text: fmt.Sprintf(format, args...), Kind: app.Once}
}

// OverrideNames lists the names of the file that `docker compose` reads by itself unless it gets -f.
var OverrideNames = []string{"compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml"}

func (r *reader) noteOverrideFile() {
	for _, name := range OverrideNames {
		file := filepath.Join(r.folder, name)
		if _, err := os.Stat(file); err == nil && !r.seen[file] {
			r.notes.Add(noEffect(NotRead, "`docker compose` would also read %[1]s. To use it, add %[1]q to the end of `files`.", r.shown(file)))
		}
	}
}

// parse sets r.model and r.project.
func (r *reader) parse(ctx context.Context) (err error) {
	if err := r.readVariables(); err != nil {
		return err
	}
	details := types.ConfigDetails{WorkingDir: r.folder, Environment: r.marked}
	for _, name := range r.Files {
		file := under(r.root, name)
		content, err := r.scan(file, r.folder)
		if err != nil {
			return at("", err)
		}
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: file, Content: content})
	}
	r.includes = r.places["include"] != ""
	if err := r.checkCount(r.declared("services"), MaxDeclared, "services in all profiles"); err != nil { // before compose-go spends time on them
		return err
	}
	defer func() {
		if cause := recover(); cause != nil { // compose-go 2.16 asserts the types of values that it hasn't validated yet
			err = &Error{r.Files[0], fmt.Sprintf("a key has a value of the wrong type: %v", cause)}
		}
	}()
	r.model, err = loader.LoadModelWithContext(ctx, details, r.configure)
	r.variables = withDots(r.marked) // compose-go has added COMPOSE_PROJECT_NAME
	if err != nil {
		if strings.Contains(err.Error(), "invalid spec") { // such as ":/data"
			return cmp.Or(r.checkUnset(func(string) bool { return true }), r.explain(err))
		}
		return r.explain(err)
	}
	r.model = object(withTexts(r.model, withDot))
	if err := r.override(); err != nil {
		return err
	}
	r.resolveContainers()
	r.project, err = r.bind(details)
	if err != nil {
		return r.explain(err)
	}
	return r.checkUnset(func(name string) bool { return r.project.Services[name].Name != "" })
}

func (r *reader) checkCount(services []string, limit int, what string) error {
	if len(services) <= limit {
		return nil
	}
	return &Error{r.where("services." + services[limit]), fmt.Sprintf("the project exceeds the limit of %d %s. Split it into several stacks", limit, what)}
}

var errDollar = errors.New("it has a dollar sign that begins no valid variable. Write $$ for a dollar sign")

func (r *reader) configure(o *loader.Options) {
	o.SetProjectName(r.Name, true)
	o.ResolvePaths = false
	o.SkipResolveEnvironment = true
	o.SkipResolveLabels = true
	o.Profiles = r.activeProfiles()
	size := 0
	o.Interpolate.Substitute = func(written string, lookUp template.Mapping) (string, error) {
		var private []privateValue
		text, err := r.substituteUnknown(written, func(name string) (string, bool) {
			value, set := lookUp(name)
			if public, _ := r.lookUpPublic(name); value != public {
				private = append(private, privateValue{name: name, text: withDot(value)})
			}
			if !set && !slices.Contains(r.env.Unset, name) {
				r.env.Unset = append(r.env.Unset, name)
			}
			if size += len(value); size > MaxExpansion {
				return "", set
			}
			return value, set
		})
		if errors.As(err, new(*template.InvalidTemplateError)) { // it would quote the value, which may be a password
			err = errDollar
		}
		if size > MaxExpansion {
			err = fmt.Errorf("the values of the variables exceed the limit of %d MiB", MaxExpansion>>20)
		}
		if len(private) > 0 {
			r.withheld[written] = append(r.withheld[written], substitution{withDot(text), private})
		}
		return r.resolvePWD(written, text), err
	}
}

// withTexts returns a copy of a model in which each text and each key is converted.
func withTexts(v any, convert func(string) string) any {
	switch v := v.(type) {
	case string:
		return convert(v)
	case map[string]any:
		all := make(map[string]any, len(v))
		for key, item := range v {
			all[convert(key)] = withTexts(item, convert)
		}
		return all
	case []any:
		all := make([]any, len(v))
		for n, item := range v {
			all[n] = withTexts(item, convert)
		}
		return all
	}
	return v
}

var (
	errorPath = regexp.MustCompile(`\b(?:services|volumes|networks|configs|secrets)(?:\.[\w.-]+|\[[\w.-]+\])+|service "[^"]+"|cycle detected: [\w.-]+`)
	errorKey  = regexp.MustCompile(`additional properties '([^']+)'`)
	errorText = regexp.MustCompile(`: ([^:\s]\S*)$`)
	asPath    = strings.NewReplacer("[", ".", "]", "", `service "`, "services.", `"`, "", "cycle detected: ", "services.")
)

// explain adds the file and the line to an error of compose-go.
func (r *reader) explain(err error) error {
	text := strings.TrimSuffix(strings.ReplaceAll(withDot(err.Error()), r.root+string(filepath.Separator), ""), ": invalid compose project")
	key := asPath.Replace(errorPath.FindString(text))
	if m := errorKey.FindStringSubmatch(text); m != nil {
		key = strings.TrimPrefix(key+"."+m[1], ".")
	}
	where := r.where(key)
	if m := errorText.FindStringSubmatch(text); where == "" && m != nil { // the message has only the value
		if n := slices.IndexFunc(r.values, func(v value) bool {
			return strings.Contains(strings.ToLower(r.substituted(v.text)), strings.ToLower(m[1]))
		}); n >= 0 {
			where = r.values[n].where
		}
	}
	if where == "" {
		where = r.shown(under(r.root, r.Files[0]))
	}
	switch inactive := r.explainInactive(text); {
	case inactive != "":
		text = inactive
	case renderer.HasPlaceholder(text):
		text = renderer.NamePlaceholders(text) + ". " + secretAdvice
	case strings.HasSuffix(text, " false schema"):
		text = "Compose has no key " + key + ". Check its spelling and its indentation"
	case strings.Contains(text, "required variable"):
		text += ". Set it in `variables`, `secrets_wo` or .env"
	}
	return &Error{where, text}
}

const secretAdvice = "A secret works only in environment, command, entrypoint, healthcheck, configs, secrets and the options of a share. " +
	"Move this value to `variables`"

func object(v any) map[string]any {
	m, _ := v.(map[string]any)
	return m
}

// override removes from the model what the overrides leave out.
func (r *reader) override() error {
	services := object(r.model["services"])
	names := slices.Sorted(maps.Keys(services))
	for _, name := range slices.Sorted(maps.Keys(r.Overrides)) {
		service := object(services[name])
		if service == nil {
			return &Error{Text: fmt.Sprintf("overrides has %q, but the services are: %s", name, strings.Join(names, ", "))}
		}
		if image := r.Overrides[name].Image; image != "" {
			service["image"] = image
			delete(service, "build")
			delete(service, "pull_policy")
		}
		for _, key := range r.Overrides[name].Ignore {
			mounts, _ := service["volumes"].([]any)
			n := slices.IndexFunc(mounts, func(m any) bool { return object(m)["target"] == path.Clean(key) })
			switch _, has := service[key]; {
			case n >= 0:
				service["volumes"] = slices.Delete(mounts, n, n+1)
			case has, key == "healthcheck":
				delete(service, key)
			default:
				return &Error{r.where("services." + name),
					fmt.Sprintf("overrides.%s.ignore has %q, but the service has no such key, and no mount at this path", name, key)}
			}
		}
	}
	for name, o := range r.Overrides {
		if o.Skip {
			delete(services, name)
			for _, other := range services {
				delete(object(object(other)["depends_on"]), name)
			}
		}
	}
	return nil
}

// checkUsed refuses a secret that has no effect, because the service would run with a default password. An unused variable is only a note.
func (r *reader) checkUsed(services []Service) error {
	text, err := json.Marshal(services)
	if err != nil {
		return err
	}
	labelAdvice := ""
	for _, s := range services {
		text = append(text, s.listing.Text()...)
		if len(s.listing.Secret) > 0 {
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
		if name != "COMPOSE_PROFILES" && !r.mentions(name) {
			r.notes.Addf(Variables, "no file uses the variable %[1]s. To pass it to a service, list it under `environment` in a further Compose file.", name)
		}
	}
	return nil
}
