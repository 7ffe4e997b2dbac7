package compose

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

var (
	envLine = regexp.MustCompile(`^line (\d+): `)
	// envValue matches the part of an error that quotes the file, which may have passwords.
	envValue      = regexp.MustCompile(`(?s)(unterminated quoted value|in variable name|Invalid template).*`)
	plainVariable = regexp.MustCompile(`\$\$|\$([A-Za-z_]\w*)|\$\{(\w+)\}`)
)

// compose-go logs the names of unset variables, which may be parts of a password.
func init() { logrus.SetOutput(io.Discard) }

// readVariables combines the variables of the stack with those of its env files.
func (r *reader) readVariables() error {
	r.variables = map[string]string{}
	maps.Copy(r.variables, r.Variables)
	for _, name := range r.Secrets {
		r.variables[name] = renderer.SecretPlaceholder(name)
	}
	defaults := r.shellVariables()

	all := types.Mapping{}
	for _, file := range r.envFiles() {
		read, err := r.readEnv(file, "", types.Mapping(r.variables).Clone().Merge(all).Merge(defaults).Resolve)
		r.env.File = r.shown(file)
		r.env.Missing = len(r.EnvFiles) == 0 && errors.As(err, new(missingError))
		if err != nil && !r.env.Missing {
			return err
		}
		maps.Copy(all, read)
	}

	r.env.Sets = slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool { _, set := r.variables[name]; return set })
	r.marked = types.Mapping(r.variables).Merge(all).Merge(defaults)
	r.variables = withDots(r.marked)
	r.env.project = r.variables["COMPOSE_PROJECT_NAME"]
	return nil
}

// envFiles returns the files with the variables of the stack.
func (r *reader) envFiles() (all []string) {
	for _, name := range r.EnvFiles {
		all = append(all, under(r.root, name))
	}
	if len(all) == 0 {
		return []string{filepath.Join(r.folder, ".env")}
	}
	return all
}

var envEntry = regexp.MustCompile(`^\s*(?:export\s+)?([\w.-]+)\s*[=:]\s*([^'\s].*)`)

// noteDollars names the lines of an env file that lose a part, because a $ begins the name of no variable. That part may be of a password.
func (s *scanner) noteDollars(file string, content []byte, unset map[string]bool) {
	for n, line := range strings.Split(string(content), "\n") {
		entry := envEntry.FindStringSubmatch(line)
		if entry != nil && slices.ContainsFunc(plainVariable.FindAllStringSubmatch(entry[2], -1), func(m []string) bool { return unset[m[1]+m[2]] }) {
			s.notes.Addf(Variables, "%s:%d: in %s, a $ begins a variable that is not set, so that part is left out, as in Docker. "+
				"To keep it, put the value in single quotes.", s.shown(file), n+1, entry[1])
		}
	}
}

// readEnv parses an env file. Its values may refer to the variables that lookUp knows, and to earlier lines.
func (s *scanner) readEnv(file, format string, lookUp dotenv.LookupFn) (map[string]string, error) {
	all, err := s.parseEnv(file, format, lookUp)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		s.private = append(s.private, privateValue{name: name, text: withDot(all[name])})
	}
	return all, err
}

func (s *scanner) parseEnv(file, format string, lookUp dotenv.LookupFn) (map[string]string, error) {
	content, err := s.text(file)
	if err != nil {
		return nil, err
	}
	all := map[string]string{}
	if format == "raw" {
		for line := range strings.SplitSeq(string(content), "\n") {
			if name, text, set := strings.Cut(strings.TrimLeft(line, " \t"), "="); set && !strings.HasPrefix(name, "#") {
				all[name] = text
			}
		}
		return all, nil
	}
	unset := map[string]bool{}
	size := 0 // lines that each repeat the one before grow exponentially
	err = dotenv.ParseWithFormat(bytes.NewReader(content), "", all, func(name string) (string, bool) {
		text, set := lookUp(name)
		if _, earlier := all[name]; !set && !earlier {
			unset[name] = true
		}
		if size += len(text) + len(all[name]); size > MaxExpansion {
			return "", true
		}
		return text, set
	}, format)
	if size > MaxExpansion {
		return nil, &Error{s.shown(file), fmt.Sprintf("the values of the variables exceed the limit of %d MiB", MaxExpansion>>20)}
	}
	if err == nil {
		s.noteDollars(file, content, unset)
		s.unsetInEnv = slices.AppendSeq(s.unsetInEnv, maps.Keys(unset))
		return all, nil
	}
	where, text := s.shown(file), strings.TrimPrefix(err.Error(), "failed to read : ")
	if m := envLine.FindStringSubmatch(text); m != nil {
		line, _ := strconv.Atoi(m[1])
		if _, value, open := strings.Cut(text, "unterminated quoted value "); open { // the parser names the last line
			line = 1 + bytes.Count(content[:max(bytes.LastIndex(content, []byte(value)), 0)], []byte("\n"))
		}
		where, text = fmt.Sprintf("%s:%d", where, line), text[len(m[0]):]
	}
	return nil, &Error{where, envValue.ReplaceAllString(text, "$1") + ". Write each line as NAME=value"}
}

// environment returns the variables of a service: those of its env files, overridden by its own.
func (r *reader) environment(config types.ServiceConfig) (map[string]string, error) {
	own, all := config.Environment.Resolve(r.lookUp).ToMapping(), map[string]string{}
	lookUp := func(name string) (string, bool) {
		for _, known := range []map[string]string{r.variables, own, all} {
			if text, set := known[name]; set {
				return text, true
			}
		}
		return "", false
	}
	for _, file := range config.EnvFiles {
		read, err := r.readEnv(under(r.folder, file.Path), file.Format, lookUp)
		if err != nil && (bool(file.Required) || !errors.As(err, new(missingError))) {
			return nil, err
		}
		r.overrideEnv(under(r.folder, file.Path), read)
		maps.Copy(all, read)
		for _, name := range r.bareNames(file) {
			if text, set := lookUp(name); set && r.honours(SwarmLevel, config.Name, "the variable "+name) {
				all[name] = text
			}
		}
	}
	maps.Copy(all, own)
	return all, nil
}

// bareNames returns the variables that a raw env file names without a value. They have that of the stack.
func (r *reader) bareNames(file types.EnvFile) (names []string) {
	if file.Format != "raw" {
		return nil
	}
	content, _ := r.text(under(r.folder, file.Path)) // it may be optional
	for line := range strings.Lines(string(content)) {
		if name := strings.TrimSpace(line); name != "" && !strings.ContainsAny(name, "=#") {
			names = append(names, name)
		}
	}
	return names
}

// overrideEnv applies the stack's variables to .env if it is also an env file. Otherwise a database would get the new password through
// ${NAME}, and its client the old one.
func (r *reader) overrideEnv(file string, read map[string]string) {
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(r.Variables)), r.Secrets) {
		switch text, has := read[name]; {
		case !has || text == r.variables[name]:
		case slices.Contains(r.envFiles(), file):
			read[name] = r.variables[name]
		default:
			r.notes.Addf(Variables, "%s sets %s itself, and its services get that value. To use the stack's, write %[2]s=${%[2]s} there.", r.shown(file), name)
		}
	}
}

// unset returns the variables in a text that have neither a value nor a default.
func (s *scanner) unset(text string) []string {
	asked := map[string]bool{}
	_, _ = template.SubstituteWithOptions(text, func(name string) (string, bool) { // compose-go reports the error
		_, set := s.variables[name]
		asked[name] = !set
		return s.variables[name], set
	}, template.WithoutLogging)
	var names []string
	for _, m := range plainVariable.FindAllStringSubmatch(text, -1) {
		if name := m[1] + m[2]; asked[name] && !strings.Contains(text, "${"+name+":") && !strings.Contains(text, "${"+name+"+") {
			names = append(names, name)
		}
	}
	return names
}

// checkUnset refuses an unset variable in the image, ports or volumes of a service, where Compose would take another image or folder.
// Elsewhere the variable is empty, as in Compose.
func (r *reader) checkUnset(runs func(service string) bool) error {
	empty := map[string]bool{}
	for _, v := range r.values {
		if len(v.path) < 3 || v.path[0] != "services" || !runs(v.path[1]) || slices.Contains(r.Overrides[v.path[1]].Ignore, v.path[2]) {
			continue
		}
		if v.path[2] == "image" && r.Overrides[v.path[1]].Image != "" {
			continue
		}
		for _, name := range r.unset(v.text) {
			if !slices.Contains([]string{"image", "ports", "volumes"}, v.path[2]) {
				empty[name] = true
			} else if !r.includes || !r.definedInEnvFile(name) {
				return &Error{v.where, fmt.Sprintf("the variable %s is not set. Set it in `variables` or in .env", name)}
			}
		}
	}
	if names := slices.DeleteFunc(slices.Sorted(maps.Keys(empty)), func(n string) bool { return r.includes && r.definedInEnvFile(n) }); len(names) > 0 {
		r.notes.Addf(Variables, "these variables are not set, so they are empty: %s. Set them in `variables`, `secrets_wo` or .env.",
			strings.Join(names, ", "))
		if r.env.Missing {
			r.notes.Addf(Variables, "there is no %s. A saved plan that was made with it fails here as an inconsistent final plan.", r.env.File)
		}
	}
	return nil
}

// definedInEnvFile reports whether any file sets a variable. An included project has its own .env.
func (r *reader) definedInEnvFile(name string) bool { return r.mentions(name + "=") }
