package compose

import (
	"archive/zip"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

var (
	// fileName matches names that are meant to be files. For a missing path, Docker would create a folder.
	fileName = regexp.MustCompile(`(?i)(\.(ya?ml|json|toml|ini|conf|cnf|cfg|xml|env|sh|sql|js|php|py|rb|txt|pem|crt|key|db|sqlite3?|html)|/[a-z]+file)$`)
	// private matches what is never copied from a folder.
	private = regexp.MustCompile(`^(\.git|\.terraform.*|.*\.tfstate(\..*)?|.*\.tfvars(\.json)?|(.*\.)?tfplan(\..*)?|\.DS_Store)$`)
)

const folderPrefix = "the folder "

// KeyOf returns the key of a volume that the user names: by its key in the file, by its relative folder, or as "SERVICE:PATH".
func KeyOf(name string) string {
	if strings.HasPrefix(name, ".") || strings.HasPrefix(name, "~") {
		return relativeKey("dir-", path.Clean(name))
	}
	return VolumeKey(name)
}

// addRelative mounts a file or a folder beside the Compose file. A path in the home folder stands for a volume that starts empty.
func (c *converter) addRelative(m mount) {
	name, volume := path.Clean(filepath.ToSlash(m.Source)), renderer.CommonVolume{Empty: true}
	key, written := relativeKey("dir-", name), asFolder(name)
	if !strings.HasPrefix(name, "~") && !slices.Contains(c.Imported, key) {
		local := under(c.folder, name)
		info, err := os.Stat(local)
		switch outside := c.allow(local); {
		case outside != nil:
			err = outside
		case errors.Is(err, fs.ErrNotExist) && fileName.MatchString("/"+name):
			c.lacksFile = true
			err = missingError{c.shown(local)}
		case errors.Is(err, fs.ErrNotExist):
			err = nil
			if m.Bind != nil && !bool(m.Bind.CreateHostPath) {
				c.absent[key] = &Error{c.where("services." + c.config.Name + "." + m.key), fmt.Sprintf("service %q: the folder %s does not exist, "+
					"and create_host_path is false. Create the folder, or import its data with `volumes`", c.config.Name, c.shown(local))}
			}
		case err == nil && !info.IsDir():
			c.addMountedFile(m, name, local, modeOf(info))
			return
		case err == nil:
			if err = c.readFolder(local, &volume); err != nil {
				err = fmt.Errorf("could not copy the folder: %w. To bring its data in once, at any size, set "+
					`volumes = { %q = { import_from = "/its/path/on/the/server" } }, or name a tar file there`, err, written)
			}
		}
		if err != nil {
			c.reject(m.key, "%s", err)
		}
	}
	c.relative[key] = written
	c.addVolume(m, key, folderPrefix+name, volume)
}

// readFolder gives a volume what a folder has.
func (c *converter) readFolder(folder string, v *renderer.CommonVolume) error {
	v.Modes = map[string]renderer.Mode{}
	err := fs.WalkDir(os.DirFS(folder), ".", func(name string, entry fs.DirEntry, err error) error {
		local := filepath.Join(folder, name)
		switch {
		case err != nil:
			return err
		case len(v.Modes) > 2*MaxFiles:
			return fmt.Errorf("%s exceeds the limit of %d files", c.shown(folder), MaxFiles)
		case entry.IsDir() && (private.MatchString(entry.Name()) || app.IsNightlyFolder(local)):
			return fs.SkipDir
		case private.MatchString(entry.Name()), app.IsNightlyLog(local), entry.Type().IsRegular() && isSavedPlan(local):
			return nil
		}
		return c.readEntry(folder, name, v)
	})
	// A folder that is only there to be filled stays writable for all, as if it were missing.
	counts := func(f renderer.File) bool { return !strings.HasPrefix(path.Base(f.Path), ".git") }
	if !v.Modes["/"].Private() && !slices.ContainsFunc(v.Files, counts) {
		delete(v.Modes, "/")
	}
	if !c.reaches(OptionsLevel) {
		v.Modes = nil
	}
	return err
}

// isSavedPlan reports whether a file is from `terraform plan -out`. It appears between the plan and the apply, and has secrets.
func isSavedPlan(file string) bool {
	archive, err := zip.OpenReader(file)
	if err != nil {
		return false
	}
	defer func() { _ = archive.Close() }()
	return slices.ContainsFunc(archive.File, func(f *zip.File) bool { return f.Name == "tfplan" })
}

func (c *converter) readEntry(folder, name string, v *renderer.CommonVolume) error {
	local, f := filepath.Join(folder, name), renderer.File{Path: path.Join("/", name), Secret: true}
	if target, err := os.Readlink(local); err == nil && name != "." && c.reaches(OptionsLevel) && !c.bringsIn(folder, name, target) {
		f.Content = renderer.LinkTo(filepath.ToSlash(target))
		v.Files, v.Modes[f.Path] = append(v.Files, f), renderer.Mode{FileMode: fs.ModeSymlink | fs.ModePerm}
		return nil
	}
	info, err := os.Stat(local)
	if err == nil && !info.IsDir() {
		f, err = c.readFile(local, f)
		v.Files = append(v.Files, f)
	}
	if err == nil {
		v.Modes[f.Path] = withScript(modeOf(info), f)
	}
	return err
}

// bringsIn reports whether a link leaves its folder for a file of the configuration. As a link, it would lead nowhere in the container.
func (c *converter) bringsIn(folder, name, target string) bool {
	local := filepath.Join(folder, name)
	info, err := os.Stat(local)
	leaves := filepath.IsAbs(target) || !filepath.IsLocal(filepath.Join(filepath.Dir(name), target))
	return leaves && err == nil && info.Mode().IsRegular() && c.allow(local) == nil
}

// withScript makes a mode executable if its file is; see isScript.
func withScript(mode renderer.Mode, f renderer.File) renderer.Mode {
	if f.Mode&0o100 != 0 && mode.FileMode&0o100 == 0 {
		mode.FileMode |= 0o111
	}
	return mode
}

// PrivatePaths returns the files and folders of a volume that only their owner or group may read.
func PrivatePaths(v *renderer.CommonVolume) []string {
	if v == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v.Modes)), func(name string) bool { return !v.Modes[name].Private() })
}

// checkFolders refuses a mounted folder inside another one. As two volumes, they would no longer share their files.
func (r *reader) checkFolders() (errs []error) {
	all := slices.Sorted(maps.Values(r.keys))
	for _, outer := range all {
		for _, inner := range all {
			if name, is := strings.CutPrefix(inner, filePrefix); is && (strings.HasPrefix(folderPrefix+name, outer+"/") || outer == folderPrefix+".") {
				r.notes.Add(noEffect(Ignored, "%s is inside %s, and both are mounted. "+
					"They are two volumes, so a service's changes to one don't show in the other.", inner, outer))
			}
			if (strings.HasPrefix(outer, folderPrefix) && strings.HasPrefix(inner, outer+"/")) ||
				(outer == folderPrefix+"." && inner != outer && strings.HasPrefix(inner, folderPrefix) && !strings.HasPrefix(inner, folderPrefix+"~")) {
				errs = append(errs, &Error{r.shown(under(r.root, r.Files[0])), fmt.Sprintf("%s is inside %s, and both are mounted. "+
					"As two volumes, they would not share their files. In a further Compose file, mount a named volume in place of one of them", inner, outer)})
			}
		}
	}
	return errs
}
