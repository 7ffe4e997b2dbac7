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

// readFile completes f from a local file. Of its permissions, only what Git keeps counts, so that each clone plans the same.
func (c *converter) readFile(local string, f renderer.File) (renderer.File, error) {
	content, err := c.read(local, MaxTotalSize)
	if info, _ := os.Stat(local); err == nil && info != nil && (info.Mode()&0o100 != 0 || (c.reaches(OptionsLevel) && isScript(runtime.GOOS, content))) {
		f.Mode = cmp.Or(f.Mode, 0o755)
	}
	f.Content, f.Secret = string(content), true // app.KeyContent stands for the files in hashes
	c.Sources["file "+c.shown(local)] = digest(content, f.Mode)
	return f, err
}

func (c *converter) addFile(key, local string, f renderer.File) {
	f, err := c.readFile(local, f)
	if err != nil {
		c.reject(key, "%s", err)
	}
	c.App.Files = append(c.App.Files, f)
}

// readFiles reads configs and secrets.
func (c *converter) readFiles() {
	for _, ref := range c.config.Configs {
		c.addObject("configs", "/", types.FileReferenceConfig(ref), types.FileObjectConfig(c.project.Configs[ref.Source]))
	}
	for _, ref := range c.config.Secrets {
		c.addObject("secrets", "/run/secrets", types.FileReferenceConfig(ref), types.FileObjectConfig(c.project.Secrets[ref.Source]))
	}
}

func (c *converter) addObject(key, folder string, ref types.FileReferenceConfig, o types.FileObjectConfig) {
	f := renderer.File{Path: path.Clean(cmp.Or(ref.Target, ref.Source)), Content: o.Content, Secret: true}
	if !path.IsAbs(f.Path) {
		f.Path = path.Join(folder, f.Path)
	}
	if ref.Mode != nil {
		f.Mode = int(*ref.Mode)
	}
	var errs [2]error
	f.UID, errs[0] = strconv.Atoi(cmp.Or(ref.UID, "0"))
	f.GID, errs[1] = strconv.Atoi(cmp.Or(ref.GID, "0"))
	value, set := c.variables[o.Environment]
	switch {
	case errors.Join(errs[:]...) != nil:
		c.reject(key, "uid and gid of %s must be numbers", ref.Source)
	case bool(o.External) || o.Driver != "" || o.TemplateDriver != "":
		c.reject(key, "%s is external or has a driver, which needs Docker Swarm. "+
			"In a further Compose file, give it a file or an environment variable", ref.Source)
	case o.File != "":
		f.ReadOnly = true // Compose mounts a file, and copies other content
		c.addFile(key, under(c.folder, o.File), f)
	case o.Environment != "" && !set && o.Content == "": // compose-go has resolved the variables of an included file
		c.reject(key, "%s needs the variable %s. Set it in `secrets_wo`, `variables` or .env", ref.Source, o.Environment)
	default:
		f.Content = cmp.Or(value, f.Content)
		c.Sources[key+"."+ref.Source] = f.Digest()
		c.App.Files = append(c.App.Files, f)
	}
	if n := len(c.App.Files); key == "secrets" && n > 0 && c.App.Files[n-1].Path == f.Path {
		c.private = append(c.private, privateValue{name: ref.Source, text: c.App.Files[n-1].Content, secret: true})
	}
}

// isScript reports whether a file is a program, although its system has no permission for that.
func isScript(system string, content []byte) bool {
	return system == "windows" && (bytes.HasPrefix(content, []byte("#!")) || bytes.HasPrefix(content, []byte("\x7fELF")))
}

// stageFiles leaves it to the launcher to place the files that a tmpfs, a share or a folder of the server would hide.
func stageFiles(a *renderer.App) {
	var hiding []string
	for _, t := range a.Tmpfs {
		hiding = append(hiding, t.Path)
	}
	for _, device := range a.Devices {
		if app.IsHostPath(device) {
			hiding = append(hiding, device["path"])
		}
	}

	for n, f := range a.Files {
		v, _ := a.VolumeAt(f.Path)
		if slices.ContainsFunc(hiding, func(at string) bool { return strings.HasPrefix(f.Path, at+"/") && len(at) > len(v.Path) }) {
			a.Container.Options.Staged = append(a.Container.Options.Staged, f.Path)
			a.Files[n].Path = launcher.Staging + f.Path
		}
	}
}

// ContentDigest returns the digest of a service's files, from the result of ContentOf.
func ContentDigest(content map[string]string) string { return digest(content) }

// ContentOf returns a digest of each file of an App, by its path in the instance.
func ContentOf(a renderer.App) map[string]string {
	all := map[string]string{}
	for _, v := range a.Volumes {
		if v.Common == nil {
			continue
		}
		for _, f := range v.Common.Files {
			if v.IsFile() {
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
