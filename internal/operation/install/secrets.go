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

// splitSecrets separates the user's secrets into environment variables and files, in the form of backup.Secrets: variables map to their values, and file
// paths map to the SHA-256 digests of their content.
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

// secretFileContent returns the content to write for a secret file. It normalizes an OpenSSH private key, because OpenSSH 10 requires Unix line endings
// and a final newline, which password managers and Terraform's chomp remove.
func secretFileContent(secret string) string {
	if key := strings.TrimSpace(secret); strings.HasSuffix(key, "-----END OPENSSH PRIVATE KEY-----") {
		return strings.ReplaceAll(key, "\r\n", "\n") + "\n"
	}
	return secret
}

// ChangedSecrets compares the configured secrets with those of a running agent. It returns the agent's name and the names of the secrets that differ. A
// configured secret that is empty counts as not known yet, and is skipped.
//
// The comparison reads the secrets file in the agent, so that nothing about a secret has to be stored anywhere else.
func (b Backup) ChangedSecrets(ctx context.Context) (agent string, names []string, err error) {
	agents, err := backup.FindAgents(ctx, b.Engine.PointStore(), b.Settings.Name)
	if err != nil {
		return "", nil, err
	}
	const anyNode = ""
	a, err := agents.On(anyNode)
	if err != nil { // no agent is running, and the next agent gets the configured secrets anyway
		return "", nil, nil
	}

	content, _, err := b.Engine.Incus.GetInstanceFile(ctx, a.Name, backup.SecretsFile)
	if err != nil {
		return "", nil, fmt.Errorf("could not read %s in %s: %w", backup.SecretsFile, a.Name, err)
	}
	var deployed backup.Secrets
	if json.Unmarshal(content, &deployed) != nil { // don't return this error, which may quote a part of a secret
		return "", nil, fmt.Errorf("%s in %s is damaged", backup.SecretsFile, a.Name)
	}

	variables, files := b.splitSecrets()
	names = differingKeys(variables, deployed.Variables)
	if deployed.Files != nil { // agents of an earlier release did not record the digests of files
		names = append(names, differingKeys(files, deployed.Files)...)
	}
	return a.Name, slices.DeleteFunc(names, func(name string) bool {
		value, configured := b.Secrets[name]
		return configured && value == ""
	}), nil
}

// differingKeys returns the sorted keys whose values differ between a and b. A missing key counts as an empty value.
func differingKeys(a, b map[string]string) []string {
	both := maps.Clone(a)
	maps.Copy(both, b)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(both)), func(key string) bool { return a[key] == b[key] })
}
