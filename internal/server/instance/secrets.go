package instance

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Only the apply that creates a container knows which parts of its variables, commands and files are secrets. Commands and actions need to know that
// too, in order to quote the container's output. So that apply lists them in a file in the container, which has these values anyway.

const secretsFile = "/.launcher-secrets"

// The values of app.KeySecrets.
const (
	noSecrets     = "none"
	secretsInFile = "listed"
)

// ListSecrets returns the value of app.KeySecrets for a new container, and the file that lists its secrets, if it has any. texts are the container's
// settings and the contents of its files.
func ListSecrets(ctx context.Context, texts []string) (tag string, files []renderer.File) {
	secrets := mask.Of(ctx).Within(texts)
	if len(secrets) == 0 {
		return noSecrets, nil
	}
	content, _ := json.Marshal(secrets) // can't fail for strings
	return secretsInFile, []renderer.File{{Path: secretsFile, Content: string(content), Mode: 0o400}}
}

// LearnSecrets implements mask.Learn with the list in a container. It returns false for an instance without one.
func (c *Client) LearnSecrets(ctx context.Context, name string) bool {
	raw, _, err := c.Incus.GetInstance(ctx, name)
	if err != nil || raw.Config[app.KeySecrets] != secretsInFile {
		return err == nil && raw.Config[app.KeySecrets] == noSecrets
	}

	var secrets []mask.Named
	text, _, _ := c.ReadFile(ctx, name, secretsFile)
	if json.Unmarshal([]byte(text), &secrets) != nil {
		return false
	}
	for _, s := range secrets {
		mask.Of(ctx).Secret(s.Name, s.Value)
	}
	return true
}

// format0SecretsPath is the only place where an instance of format 0 has its secrets, which messages must hide like any others.
const format0SecretsPath = "/etc/homelabops/secrets/"

// LearnAppSecrets registers the environment variables and the user-defined secrets of an App's instance with the Mask, and reports whether it could
// read them all.
func (c *Client) LearnAppSecrets(ctx context.Context, raw *incus.Instance) bool {
	m := mask.Of(ctx)
	for _, key := range slices.Sorted(maps.Keys(raw.Config)) {
		if name, is := strings.CutPrefix(key, "environment."); is {
			m.Variable(name, raw.Config[key], false) // false: hide the value only if the variable looks like a secret
		}
	}

	for _, folder := range []string{renderer.SecretsPath, format0SecretsPath} {
		_, names, err := c.ReadFile(ctx, raw.Name, strings.TrimSuffix(folder, "/"))
		if err != nil {
			return false
		}
		for _, name := range names {
			value, _, err := c.ReadFile(ctx, raw.Name, folder+name)
			if err != nil {
				return false
			}
			m.Secret(name, value)
		}
	}
	return true
}
