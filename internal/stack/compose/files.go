package compose

import (
	"bytes"
	"cmp"
	"errors"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file converts configs, secrets and single mounted files. The provider reads them on the machine that runs Terraform, and copies their content
// into the instance. c.Sources gets a digest of each, so that a plan can name the files that have changed.

// readFile returns f with the content of the file at the path local. The executable bit is the only permission that it copies, because Git stores no
// others, and every clone of a repository should produce the same plan.
func (c *converter) readFile(local string, f renderer.File) (renderer.File, error) {
	content, err := c.read(local, MaxTotalSize)
	info, _ := os.Stat(local) // c.read has already reported a missing file
	const ownerMayExecute = 0o100
	isExecutable := err == nil && info != nil && (info.Mode()&ownerMayExecute != 0 || looksExecutable(runtime.GOOS, content))
	if isExecutable {
		f.Mode = cmp.Or(f.Mode, 0o755)
	}

	// Secret keeps the content out of the App's hashes. Changes are still detected, because readMounts puts a digest of all files into the App's Config.
	f.Content, f.Secret = string(content), true
	c.Sources["file "+c.displayPath(local)] = digest(content, f.Mode)
	return f, err
}

// addFile adds a local file to the App. key is the Compose key at which an error is reported.
func (c *converter) addFile(key, local string, f renderer.File) {
	f, err := c.readFile(local, f)
	if err != nil {
		c.reject(key, "%s", err)
	}
	c.App.Files = append(c.App.Files, f)
}

// readFiles converts the service's configs and secrets.
func (c *converter) readFiles() {
	for _, ref := range c.config.Configs {
		c.addConfigOrSecret("configs", "/", types.FileReferenceConfig(ref), types.FileObjectConfig(c.project.Configs[ref.Source]))
	}
	for _, ref := range c.config.Secrets {
		c.addConfigOrSecret("secrets", "/run/secrets", types.FileReferenceConfig(ref), types.FileObjectConfig(c.project.Secrets[ref.Source]))
	}
}

// addConfigOrSecret adds one config or secret as a file. key is "configs" or "secrets", and folder is the base for a relative target. ref is the
// entry in the service, and definition is the top-level entry that ref refers to.
func (c *converter) addConfigOrSecret(key, folder string, ref types.FileReferenceConfig, definition types.FileObjectConfig) {
	f := renderer.File{Path: path.Clean(cmp.Or(ref.Target, ref.Source)), Content: definition.Content, Secret: true}
	if !path.IsAbs(f.Path) {
		f.Path = path.Join(folder, f.Path)
	}
	if ref.Mode != nil {
		f.Mode = int(*ref.Mode)
	}

	var errs [2]error
	f.UID, errs[0] = strconv.Atoi(cmp.Or(ref.UID, "0"))
	f.GID, errs[1] = strconv.Atoi(cmp.Or(ref.GID, "0"))

	value, set := c.variables[definition.Environment]
	switch {
	case errors.Join(errs[:]...) != nil:
		c.reject(key, "uid and gid of %s must be numbers", ref.Source)
	case bool(definition.External) || definition.Driver != "" || definition.TemplateDriver != "":
		c.reject(key, "%s is external or has a driver, which needs Docker Swarm. "+
			"In a further Compose file, give it a file or an environment variable", ref.Source)
	case definition.File != "":
		f.ReadOnly = true // Compose mounts a file read-only, whereas it copies content from other sources
		c.addFile(key, absPath(c.projectFolder, definition.File), f)
	// For an included file, compose-go has already put the value of the variable into Content.
	case definition.Environment != "" && !set && definition.Content == "":
		c.reject(key, "%s needs the variable %s. Set it in `secrets_wo`, `variables` or .env", ref.Source, definition.Environment)
	default:
		f.Content = cmp.Or(value, f.Content)
		c.Sources[key+"."+ref.Source] = f.Digest()
		c.App.Files = append(c.App.Files, f)
	}

	// If a secret was added, hide its content in messages.
	if n := len(c.App.Files); key == "secrets" && n > 0 && c.App.Files[n-1].Path == f.Path {
		c.privateValues = append(c.privateValues, privateValue{name: ref.Source, value: c.App.Files[n-1].Content, isSecret: true})
	}
}

// looksExecutable reports whether a file should be treated as executable on Windows, which has no executable bit. That is the case for scripts with a "#!"
// line and for ELF binaries. system is a value of runtime.GOOS.
func looksExecutable(system string, content []byte) bool {
	return system == "windows" && (bytes.HasPrefix(content, []byte("#!")) || bytes.HasPrefix(content, []byte("\x7fELF")))
}

// stageFiles handles files whose destination would be hidden by a tmpfs, a network share or a mounted server folder. It changes their path to a staging
// folder, from which the launcher puts them in place at startup.
func stageFiles(a *renderer.App) {
	var hiding []string // the paths of those mounts; a network share is covered by its entry in a.Tmpfs
	for _, t := range a.Tmpfs {
		hiding = append(hiding, t.Path)
	}
	for _, device := range a.Devices {
		if app.IsHostPath(device) {
			hiding = append(hiding, device["path"])
		}
	}

	for n, f := range a.Files {
		// If the file is in a volume, only a mount that is deeper than that volume hides it.
		v, _ := a.VolumeAt(f.Path)
		if slices.ContainsFunc(hiding, func(at string) bool { return strings.HasPrefix(f.Path, at+"/") && len(at) > len(v.Path) }) {
			a.Container.Options.StagedFiles = append(a.Container.Options.StagedFiles, f.Path)
			a.Files[n].Path = launcher.Staging + f.Path
		}
	}
}

// ContentDigest combines the result of ContentOf into a single digest.
func ContentDigest(content map[string]string) string { return digest(content) }

// ContentOf returns a digest of each file that is copied into an App or its volumes, keyed by the file's path in the instance.
func ContentOf(a renderer.App) map[string]string {
	all := map[string]string{}
	for _, v := range a.Volumes {
		if v.Common == nil { // only the stack's own volumes have copied files
			continue
		}
		for _, f := range v.Common.Files {
			if v.IsFile() { // the volume holds this one file, which is mounted at v.Path itself
				f.Path = ""
			}
			all[v.Path+f.Path] = f.Digest()
		}
	}
	for _, f := range a.Files {
		all[f.Path] = f.Digest()
	}
	return all
}
