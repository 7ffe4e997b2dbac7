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

// This file reads two kinds of variables. The stack's variables are substituted for ${NAME} in the Compose files, and come from Terraform and from
// .env. A service's environment variables come from its keys environment and env_file.
//
// r.Variables holds only the variables from Terraform. r.variables holds all of the stack's variables, with ${PWD} set to ".". r.markedVariables is the
// copy for compose-go, in which ${PWD} is a marker (pwdMark) that looks like an absolute path. compose-go would resolve "." against the folder of an
// included file, but it leaves the marker alone, which unmarkPWD later turns into ".".

var (
	envLine = regexp.MustCompile(`^line (\d+): `)
	// envValue matches the part of a parser error that quotes the env file. It is removed, because the file may contain passwords.
	envValue = regexp.MustCompile(`(?s)(unterminated quoted value|in variable name|Invalid template).*`)
	// plainVariable matches $NAME and ${NAME}, but no reference with a default. It also matches the escape $$, in order to skip it.
	plainVariable = regexp.MustCompile(`\$\$|\$([A-Za-z_]\w*)|\$\{(\w+)\}`)
)

// init discards the log of compose-go. That log names unset variables, and such a name may really be the part of a password that follows a dollar
// sign.
func init() { logrus.SetOutput(io.Discard) }

// readVariables collects the stack's variables. Variables and secrets from Terraform take precedence over env files, and those over shellVariables.
func (r *reader) readVariables() error {
	r.variables = map[string]string{}
	maps.Copy(r.variables, r.Variables)
	for _, name := range r.Secrets {
		r.variables[name] = renderer.SecretPlaceholder(name)
	}
	defaults := r.shellVariables()

	fromEnvFiles := types.Mapping{}
	for _, file := range r.envFiles() {
		const defaultFormat = ""
		read, err := r.readEnv(file, defaultFormat, types.Mapping(r.variables).Clone().Merge(fromEnvFiles).Merge(defaults).Resolve)
		r.env.File = r.displayPath(file)
		r.env.Missing = len(r.EnvFiles) == 0 && errors.As(err, new(missingError)) // only the default .env may be missing
		if err != nil && !r.env.Missing {
			return err
		}
		maps.Copy(fromEnvFiles, read)
	}

	// r.env.Sets lists the variables whose value comes from an env file, because Terraform doesn't override them.
	r.env.Sets = slices.DeleteFunc(slices.Sorted(maps.Keys(fromEnvFiles)), func(name string) bool { _, set := r.variables[name]; return set })
	// Merge keeps the values that are already set.
	r.markedVariables = types.Mapping(r.variables).Merge(fromEnvFiles).Merge(defaults)
	r.variables = unmarkPWDInValues(r.markedVariables)
	r.env.projectName = r.variables["COMPOSE_PROJECT_NAME"]
	return nil
}

// envFiles returns the absolute paths of the files with the stack's variables: Input.EnvFiles, or else the project's .env.
func (r *reader) envFiles() (all []string) {
	for _, name := range r.EnvFiles {
		all = append(all, absPath(r.terraformRoot, name))
	}
	if len(all) == 0 {
		return []string{filepath.Join(r.projectFolder, ".env")}
	}
	return all
}

// envEntry matches a line of an env file, unless its value is in single quotes, which prevent substitution.
var envEntry = regexp.MustCompile(`^\s*(?:export\s+)?([\w.-]+)\s*[=:]\s*([^'\s].*)`)

// noteStrayDollars warns about lines of an env file that refer to an unset variable. That often means that a value contains a literal $ and loses the
// text after it. The warning doesn't name the unset variable, which may be part of a password.
func (s *scanner) noteStrayDollars(file string, content []byte, unset map[string]bool) {
	for n, line := range strings.Split(string(content), "\n") {
		entry := envEntry.FindStringSubmatch(line) // the line, the name and the value
		if entry != nil && slices.ContainsFunc(plainVariable.FindAllStringSubmatch(entry[2], -1), func(m []string) bool { return unset[m[1]+m[2]] }) {
			s.notes.Addf(Variables, "%s:%d: in %s, a $ begins a variable that is not set, so that part is left out, as in Docker. "+
				"To keep it, put the value in single quotes.", s.displayPath(file), n+1, entry[1])
		}
	}
}

// readEnv parses an env file, and records its values as private, so that messages hide them. Values may refer to earlier lines, and to the
// variables that lookUp knows.
func (s *scanner) readEnv(file, format string, lookUp dotenv.LookupFn) (map[string]string, error) {
	all, err := s.parseEnv(file, format, lookUp)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		s.privateValues = append(s.privateValues, privateValue{name: name, value: unmarkPWD(all[name])})
	}
	return all, err
}

// parseEnv implements readEnv. In the format "raw", values are taken literally.
func (s *scanner) parseEnv(file, format string, lookUp dotenv.LookupFn) (map[string]string, error) {
	content, err := s.readText(file)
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
	size := 0 // limit the expansion, which grows exponentially if each line repeats the previous one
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
		return nil, &Error{s.displayPath(file), fmt.Sprintf("the values of the variables exceed the limit of %d MiB", MaxExpansion>>20)}
	}
	if err == nil {
		s.noteStrayDollars(file, content, unset)
		s.unsetInEnv = slices.AppendSeq(s.unsetInEnv, maps.Keys(unset))
		return all, nil
	}

	where, text := s.displayPath(file), strings.TrimPrefix(err.Error(), "failed to read : ")
	if m := envLine.FindStringSubmatch(text); m != nil {
		line, _ := strconv.Atoi(m[1])
		if _, value, open := strings.Cut(text, "unterminated quoted value "); open { // the parser reports the last line, so find where the quote opens
			line = 1 + bytes.Count(content[:max(bytes.LastIndex(content, []byte(value)), 0)], []byte("\n"))
		}
		where, text = fmt.Sprintf("%s:%d", where, line), text[len(m[0]):]
	}
	return nil, &Error{where, envValue.ReplaceAllString(text, "$1") + ". Write each line as NAME=value"}
}

// environment returns the environment variables of a service. Those under environment override those from its env files.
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
		read, err := r.readEnv(absPath(r.projectFolder, file.Path), file.Format, lookUp)
		if err != nil && (bool(file.Required) || !errors.As(err, new(missingError))) {
			return nil, err
		}
		r.overrideEnv(absPath(r.projectFolder, file.Path), read)
		maps.Copy(all, read)
		for _, name := range r.bareNames(file) {
			if text, set := lookUp(name); set {
				all[name] = text
			}
		}
	}
	maps.Copy(all, own)
	return all, nil
}

// bareNames returns the names that appear without a value in an env file of the format "raw". They take their values from the stack's variables.
func (r *reader) bareNames(file types.EnvFile) (names []string) {
	if file.Format != "raw" {
		return nil
	}
	content, _ := r.readText(absPath(r.projectFolder, file.Path)) // an optional file may be missing
	for line := range strings.Lines(string(content)) {
		if name := strings.TrimSpace(line); name != "" && !strings.ContainsAny(name, "=#") {
			names = append(names, name)
		}
	}
	return names
}

// overrideEnv handles variables that are set both in Terraform and in a service's env_file. fileValues is the file's parsed content, and may be modified.
//
// If that file is also the stack's .env, the value from Terraform wins. Otherwise a database could get a new password through ${NAME} while its
// client gets the old one through env_file. Any other file keeps its own value, and causes a note.
func (r *reader) overrideEnv(file string, fileValues map[string]string) {
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(r.Variables)), r.Secrets) {
		switch text, has := fileValues[name]; {
		case !has || text == r.variables[name]:
		case slices.Contains(r.envFiles(), file):
			fileValues[name] = r.variables[name]
		default:
			r.notes.Addf(Variables, "%s sets %s itself, and its services get that value. To use the stack's, write %[2]s=${%[2]s} there.",
				r.displayPath(file), name)
		}
	}
}

// unsetVariables returns the variables that text uses, and that have neither a value nor a default.
func (s *scanner) unsetVariables(text string) []string {
	isUnset := map[string]bool{}
	_, _ = template.SubstituteWithOptions(text, func(name string) (string, bool) { // compose-go reports the error
		_, set := s.variables[name]
		isUnset[name] = !set
		return s.variables[name], set
	}, template.WithoutLogging)

	var names []string
	for _, m := range plainVariable.FindAllStringSubmatch(text, -1) {
		name := m[1] + m[2] // from $NAME or from ${NAME}
		// Skip a variable that the text also uses with an operator, as in ${NAME:+--flag=$NAME}.
		if isUnset[name] && !strings.Contains(text, "${"+name+":") && !strings.Contains(text, "${"+name+"+") {
			names = append(names, name)
		}
	}
	return names
}

// checkUnset rejects unset variables in the image, ports and volumes of a service, where an empty value would silently select a different image, port
// or folder. Elsewhere, an unset variable is empty as in Compose, and causes a note. Only services for which runs returns true are checked.
func (r *reader) checkUnset(runs func(service string) bool) error {
	empty := map[string]bool{}
	for _, v := range r.scalars { // each scalar in the Compose files, with a keyPath such as ["services", "web", "image"]
		inRunningService := len(v.keyPath) >= 3 && v.keyPath[0] == "services" && runs(v.keyPath[1])
		if !inRunningService || slices.Contains(r.Overrides[v.keyPath[1]].Ignore, v.keyPath[2]) {
			continue
		}
		if v.keyPath[2] == "image" && r.Overrides[v.keyPath[1]].Image != "" {
			continue
		}
		for _, name := range r.unsetVariables(v.text) {
			if !slices.Contains([]string{"image", "ports", "volumes"}, v.keyPath[2]) {
				empty[name] = true
			} else if !r.hasIncludes || !r.definedInEnvFile(name) {
				return &Error{v.location, fmt.Sprintf("the variable %s is not set. %s or in .env", name, UnsetAdvice)}
			}
		}
	}

	setByInclude := func(name string) bool { return r.hasIncludes && r.definedInEnvFile(name) }
	if names := slices.DeleteFunc(slices.Sorted(maps.Keys(empty)), setByInclude); len(names) > 0 {
		r.notes.Addf(Variables, "these variables are not set, so they are empty: %s. Set them in `variables`, `secrets_wo` or .env.",
			strings.Join(names, ", "))
		if r.env.Missing {
			r.notes.Addf(Variables, "there is no %s. A saved plan that was made with it fails here as an inconsistent final plan.", r.env.File)
		}
	}
	return nil
}

// definedInEnvFile reports whether any file read so far seems to set the variable. This covers included projects, whose own .env files are not part
// of r.variables.
func (r *reader) definedInEnvFile(name string) bool { return r.anyFileContains(name + "=") }
