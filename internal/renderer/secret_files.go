package renderer

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// SecretsPath is the directory for user-defined secrets, that is, those not declared in Type.Secrets. Each file is named after its
// secret and has mode 0400.
const SecretsPath = "/etc/homelab-ops/secrets/"

var secretName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]{0,63}$`)

// AddSecrets records a.SecretsVersion in the spec, and adds a file under SecretsPath for each user-defined secret.
func (s *Spec) AddSecrets(t Type, a App) error {
	s.Secrets = a.SecretsVersion
	for _, name := range slices.Sorted(maps.Keys(a.Secrets)) {
		if t.takes(a, name) {
			continue
		}
		file := File{Path: SecretsPath + name, Content: a.Secrets[name], Mode: 0o400, UID: a.SecretsUID, Secret: true}
		if err := s.AddFiles(file); err != nil {
			return err
		}
	}
	return nil
}

// IsUserSecret reports whether a file is in the folder of user-defined secrets.
func IsUserSecret(f File) bool {
	return strings.HasPrefix(f.Path, SecretsPath)
}

// takes reports whether the type reads the App's secret with this name.
func (t Type) takes(a App, name string) bool {
	return slices.ContainsFunc(t.Secrets, func(s SecretSpec) bool { return s.Name == name && s.appliesTo(a) })
}

func (s SecretSpec) appliesTo(a App) bool { return s.Param == "" || a.Params.Has(s.Param) }

// CheckSecrets returns the problems in an App's secrets. The messages never contain a secret's value.
func CheckSecrets(t Type, a App) []Problem {
	return append(missingSecrets(t, a), CheckGivenSecrets(t, a)...)
}

func missingSecrets(t Type, a App) (problems []Problem) {
	for _, s := range t.Secrets {
		_, given := a.Secrets[s.Name]
		_, used := a.Upstreams[s.Upstream]
		if (s.Required || used || a.Params.Has(s.Param)) && !given {
			text := fmt.Sprintf("Apps of type %s need the secret %s: %s", t.Name, s.Name, s.Description)
			problems = append(problems, Problem{"secrets_wo", "Missing secret", text})
		}
	}
	return problems
}

// CheckGivenSecrets is CheckSecrets without the secrets that are not set.
func CheckGivenSecrets(t Type, a App) []Problem {
	var problems []Problem
	secrets := a.Secrets
	for _, s := range t.Secrets {
		value, given := secrets[s.Name]
		if given && s.Check != nil && s.appliesTo(a) {
			if err := s.Check(value); err != nil {
				problems = append(problems, Problem{"secrets_wo", "Invalid secret", fmt.Sprintf("The secret %s %s", s.Name, sentence(err))})
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(secrets)) {
		switch {
		case !secretName.MatchString(name):
			problems = append(problems, Problem{"secrets_wo", "Invalid secret name", fmt.Sprintf("%q is not a valid name: use up to 64 letters, digits, underscores, dots and dashes, and begin with a letter or underscore.", name)})
		case secrets[name] == "":
			problems = append(problems, Problem{"secrets_wo", "Empty secret", fmt.Sprintf("The secret %s is empty: remove it or set a value.", name)})
		case strings.ContainsRune(secrets[name], 0):
			problems = append(problems, Problem{"secrets_wo", "Invalid secret", fmt.Sprintf("The secret %s contains a NUL character.", name)})
		}
	}
	return problems
}
