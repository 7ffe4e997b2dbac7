package install

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// splitSecrets returns the values of backup.Secrets.Variables and backup.Secrets.Files.
func (b Backup) splitSecrets() (variables, files map[string]string) {
	variables, files = map[string]string{}, map[string]string{}
	for name, value := range b.Secrets {
		if path.IsAbs(name) {
			files[name] = fmt.Sprintf("%x", sha256.Sum256([]byte(value)))
		} else {
			variables[name] = value
		}
	}
	return variables, files
}

// asFile returns the content of a secret file. OpenSSH 10 reads a key only with the line breaks of Unix, and with one at its end, which
// password managers and chomp drop.
func asFile(secret string) string {
	if key := strings.TrimSpace(secret); strings.HasSuffix(key, "-----END OPENSSH PRIVATE KEY-----") {
		return strings.ReplaceAll(key, "\r\n", "\n") + "\n"
	}
	return secret
}

// ChangedSecrets returns a running agent, and the names of the secrets that differ from its own. An empty secret is one that is not known yet.
// It reads the agent's own file, so that nothing about a secret has to be stored anywhere else.
func (b Backup) ChangedSecrets(ctx context.Context) (agent string, names []string, err error) {
	agents, err := backup.FindAgents(ctx, b.Engine.Points(), b.Settings.Name)
	if err != nil {
		return "", nil, err
	}
	a, err := agents.On("")
	if err != nil { // none runs, and the next one gets the secrets of the configuration
		return "", nil, nil
	}
	content, _, err := b.Engine.Incus.GetInstanceFile(ctx, a.Name, backup.SecretsFile)
	if err != nil {
		return "", nil, fmt.Errorf("could not read %s in %s: %w", backup.SecretsFile, a.Name, err)
	}
	var has backup.Secrets
	if json.Unmarshal(content, &has) != nil { // the error may quote a part of a secret
		return "", nil, fmt.Errorf("%s in %s is damaged", backup.SecretsFile, a.Name)
	}
	variables, files := b.splitSecrets()
	names = differing(variables, has.Variables)
	if has.Files != nil {
		names = append(names, differing(files, has.Files)...)
	}
	return a.Name, slices.DeleteFunc(names, func(name string) bool {
		value, configured := b.Secrets[name]
		return configured && value == ""
	}), nil
}

// differing returns the sorted keys that have different values, or that only one map has.
func differing(a, b map[string]string) []string {
	both := maps.Clone(a)
	maps.Copy(both, b)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(both)), func(key string) bool { return a[key] == b[key] })
}
