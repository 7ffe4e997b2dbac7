package compose

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

var (
	// fileName matches names that are meant to be files. For a missing path, Docker would create a folder.
	fileName = regexp.MustCompile(`(?i)(\.(ya?ml|json|toml|ini|conf|cnf|cfg|xml|env|sh|sql|js|php|py|rb|txt|pem|crt|key|db|sqlite3?|html)|/[a-z]+file)$`)
	// private matches what is never copied from a folder.
	private = regexp.MustCompile(`^(\.git|\.terraform.*|.*\.tfstate(\..*)?|.*\.tfvars(\.json)?|(.*\.)?tfplan(\..*)?|\.DS_Store)$`)
)

const folderPrefix = "the folder "

// addRelative mounts a file or a folder beside the Compose file. A path in the home folder stands for a volume that starts empty.
func (c *converter) addRelative(m mount) {
	name, volume := path.Clean(filepath.ToSlash(m.Source)), renderer.CommonVolume{Empty: true}
	if !strings.HasPrefix(name, "~") {
		local := under(c.folder, name)
		info, err := os.Stat(local)
		switch outside := c.allow(local); {
		case outside != nil:
			err = outside
		case errors.Is(err, fs.ErrNotExist) && fileName.MatchString("/"+name):
			err = missingError{c.shown(local)}
		case errors.Is(err, fs.ErrNotExist):
			err = nil
		case err == nil && !info.IsDir():
			c.addMountedFile(m, name, local)
			return
		case err == nil:
			volume.Files, err = c.readFolder(local)
		}
		if err != nil {
			c.reject(m.key, "%s", err)
		}
	}
	c.addVolume(m, relativeKey("dir-", name), folderPrefix+name, volume)
}

// readFolder returns the files in a folder. Their paths begin at that folder.
func (c *converter) readFolder(folder string) ([]renderer.File, error) {
	var all []renderer.File
	visited := 0
	err := fs.WalkDir(os.DirFS(folder), ".", func(name string, entry fs.DirEntry, err error) error {
		switch visited++; {
		case err != nil:
			return err
		case visited > 2*MaxFiles:
			return fmt.Errorf("%s exceeds the limit of %d files", c.shown(folder), MaxFiles)
		case private.MatchString(entry.Name()) && entry.IsDir():
			return fs.SkipDir
		case entry.IsDir(), private.MatchString(entry.Name()):
			return nil
		}
		f, err := c.readFile(filepath.Join(folder, name), renderer.File{Path: "/" + name})
		all = append(all, f)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("could not copy the folder: %w. For much data, write the absolute path of a folder on the Incus server", err)
	}
	return all, nil
}

// readFile completes f from a local file. Of its permissions, only what Git keeps counts, so that each clone plans the same.
func (c *converter) readFile(local string, f renderer.File) (renderer.File, error) {
	content, err := c.read(local, MaxTotalSize)
	if info, _ := os.Stat(local); err == nil && info != nil && info.Mode()&0o100 != 0 {
		f.Mode = cmp.Or(f.Mode, 0o755)
	}
	f.Content, f.Secret = string(content), true // app.KeyContent stands for the files in hashes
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
	case o.Environment != "" && !set:
		c.reject(key, "%s needs the variable %s. Set it in `secrets_wo`, `variables` or .env", ref.Source, o.Environment)
	default:
		f.Content = cmp.Or(value, f.Content)
		c.App.Files = append(c.App.Files, f)
	}
	if n := len(c.App.Files); key == "secrets" && n > 0 && c.App.Files[n-1].Path == f.Path {
		c.private = append(c.private, Private{Name: ref.Source, Text: c.App.Files[n-1].Content, Secret: true})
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

// checkFolders refuses a mounted folder inside another one. As two volumes, they would no longer share their files.
func (r *reader) checkFolders() (errs []error) {
	all := slices.Sorted(maps.Values(r.keys))
	for _, outer := range all {
		for _, inner := range all {
			if name, is := strings.CutPrefix(inner, filePrefix); is && (strings.HasPrefix(folderPrefix+name, outer+"/") || outer == folderPrefix+".") {
				r.note(Ignored, "%s is inside %s, and both are mounted. "+
					"They are two volumes, so a service's changes to one don't show in the other.", inner, outer)
			}
			if strings.HasPrefix(outer, folderPrefix) && strings.HasPrefix(inner, outer+"/") ||
				outer == folderPrefix+"." && inner != outer && strings.HasPrefix(inner, folderPrefix) && !strings.HasPrefix(inner, folderPrefix+"~") {
				errs = append(errs, &Error{r.shown(under(r.root, r.Files[0])), fmt.Sprintf("%s is inside %s, and both are mounted. "+
					"As two volumes, they would not share their files. In a further Compose file, mount a named volume in place of one of them", inner, outer)})
			}
		}
	}
	return errs
}
