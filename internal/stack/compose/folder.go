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

// This file handles bind mounts with a relative path, such as ./config. Such a folder is on the machine that runs Terraform and not on the server, so
// it becomes an Incus volume into which the provider copies the folder's files.

var (
	// fileNamePattern matches paths that are probably meant to be files. If such a path is missing, that is an error, whereas Docker would create a
	// folder.
	fileNamePattern = regexp.MustCompile(`(?i)(\.(ya?ml|json|toml|ini|conf|cnf|cfg|xml|env|sh|sql|js|php|py|rb|txt|pem|crt|key|db|sqlite3?|html)|/[a-z]+file)$`)
	// neverCopied matches the names that are skipped when a folder is copied, such as .git and Terraform's state.
	neverCopied = regexp.MustCompile(`^(\.git|\.terraform.*|.*\.tfstate(\..*)?|.*\.tfvars(\.json)?|(.*\.)?tfplan(\..*)?|\.DS_Store)$`)
)

// folderPrefix starts the entries of reader.volumeOrigins that describe a relative folder.
const folderPrefix = "the folder "

// KeyOf returns the volume key for a name that the user has written. The name may be a key under `volumes` in the Compose file, a relative folder, or
// "SERVICE:PATH" for an anonymous volume.
func KeyOf(name string) string {
	if strings.HasPrefix(name, ".") || strings.HasPrefix(name, "~") {
		return VolumeKey(relativeName("dir-", path.Clean(name)))
	}
	return VolumeKey(name)
}

// addRelative mounts a file or folder whose path is relative to the Compose file. A folder becomes a volume that gets a copy of its files. No files are
// copied for a missing folder, for a path that starts with ~, or for a folder whose data is imported from elsewhere.
func (c *converter) addRelative(m mount) {
	name, volume := path.Clean(filepath.ToSlash(m.Source)), renderer.CommonVolume{Empty: true} // Empty: don't fill it with the image's files
	key, displayName := VolumeKey(relativeName("dir-", name)), explicitPath(name)
	if !strings.HasPrefix(name, "~") && !slices.Contains(c.ImportedKeys, key) {
		local := absPath(c.projectFolder, name)
		info, err := os.Stat(local)
		switch outsideErr := c.checkAllowed(local); {
		case outsideErr != nil:
			err = outsideErr
		case errors.Is(err, fs.ErrNotExist) && fileNamePattern.MatchString("/"+name):
			c.hasMissingFile = true
			err = missingError{c.displayPath(local)}
		case errors.Is(err, fs.ErrNotExist): // a missing folder
			err = nil
			if m.Bind != nil && !bool(m.Bind.CreateHostPath) { // Docker would not create the folder either
				where := c.locate("services." + c.config.Name + "." + m.composeKey)
				c.missingFolders[key] = &Error{where, fmt.Sprintf("service %q: the folder %s does not exist, "+
					"and create_host_path is false. Create the folder, or import its data with `volumes`", c.config.Name, c.displayPath(local))}
			}
		case err == nil && !info.IsDir():
			c.addMountedFile(m, name, local, modeOf(info))
			return
		case err == nil:
			if err = c.readFolder(local, &volume); err != nil {
				err = fmt.Errorf("could not copy the folder: %w. To bring its data in once, at any size, set "+
					`volumes = { %q = { import_from = "/its/path/on/the/server" } }, or name a tar file there`, err, displayName)
			}
		}
		if err != nil {
			c.reject(m.composeKey, "%s", err)
		}
	}

	c.volumeFolders[key] = displayName
	c.addVolume(m, relativeName("dir-", name), folderPrefix+name, volume)
}

// readFolder adds the files and permissions of a local folder to the volume v. It skips the names in neverCopied, saved Terraform plans, and the logs
// that the scheduled command `homelabops nightly` writes.
func (c *converter) readFolder(folder string, v *renderer.CommonVolume) error {
	const maxEntries = 2 * MaxFiles // includes subfolders and symbolic links, which reading a file doesn't count against MaxFiles
	v.Modes = map[string]renderer.Mode{}
	err := fs.WalkDir(os.DirFS(folder), ".", func(name string, entry fs.DirEntry, err error) error {
		local := filepath.Join(folder, name)
		switch {
		case err != nil:
			return err
		case len(v.Modes) > maxEntries:
			return fmt.Errorf("%s exceeds the limit of %d files", c.displayPath(folder), MaxFiles)
		case entry.IsDir() && (neverCopied.MatchString(entry.Name()) || app.IsNightlyFolder(local)):
			return fs.SkipDir
		case neverCopied.MatchString(entry.Name()), app.IsNightlyLog(local), entry.Type().IsRegular() && isSavedPlan(local):
			return nil
		}
		return c.readEntry(folder, name, v)
	})

	// A folder that is empty except for files such as .gitkeep only exists for the service to fill. Unless other users may not read it, drop its mode,
	// so that the volume is writable for everyone, as it is for a missing folder.
	isContent := func(f renderer.File) bool { return !strings.HasPrefix(path.Base(f.Path), ".git") }
	if !v.Modes["/"].Private() && !slices.ContainsFunc(v.Files, isContent) {
		delete(v.Modes, "/")
	}
	return err
}

// isSavedPlan reports whether a file was written by `terraform plan -out`. Such a file must not be copied, because it contains secrets and appears
// between the plan and the apply.
func isSavedPlan(file string) bool {
	archive, err := zip.OpenReader(file)
	if err != nil {
		return false
	}
	defer func() { _ = archive.Close() }()
	return slices.ContainsFunc(archive.File, func(f *zip.File) bool { return f.Name == "tfplan" })
}

// readEntry adds one file, subfolder or symbolic link to the volume v. name is its path relative to folder.
func (c *converter) readEntry(folder, name string, v *renderer.CommonVolume) error {
	local, f := filepath.Join(folder, name), renderer.File{Path: path.Join("/", name), Secret: true} // Secret keeps the content out of hashes
	target, err := os.Readlink(local)
	staysLink := err == nil && name != "." && !c.copiesLinkTarget(folder, name, target)
	if staysLink {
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
		v.Modes[f.Path] = withExecutableBit(modeOf(info), f)
	}
	return err
}

// copiesLinkTarget reports whether a symbolic link is replaced with the file that it points to. That happens if the file is outside the mounted
// folder but among the files that may be read, because the link itself would be broken in the container.
func (c *converter) copiesLinkTarget(folder, name, target string) bool {
	local := filepath.Join(folder, name)
	info, err := os.Stat(local)
	leavesFolder := filepath.IsAbs(target) || !filepath.IsLocal(filepath.Join(filepath.Dir(name), target))
	return leavesFolder && err == nil && info.Mode().IsRegular() && c.checkAllowed(local) == nil
}

// withExecutableBit makes mode executable if f is executable. The two can differ on Windows, which has no executable bit, so that f
// counts as executable because of its content.
func withExecutableBit(mode renderer.Mode, f renderer.File) renderer.Mode {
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

// checkNestedFolders rejects a mounted relative folder that is inside another one. They would become two volumes, which don't share their files. A
// writable file inside a mounted folder has the same problem, but only causes a note. So does a folder such as "config" inside a parent of the project such
// as "..", because earlier releases accepted that.
func (r *reader) checkNestedFolders() (errs []error) {
	all := slices.Sorted(maps.Values(r.volumeOrigins)) // one description per volume, such as "the folder config" or "the file a.yml"
	for _, outer := range all {
		outerPath, isFolder := strings.CutPrefix(outer, folderPrefix)
		if !isFolder {
			continue
		}

		for _, inner := range all {
			innerPath, isFile := strings.CutPrefix(inner, filePrefix)
			if !isFile {
				innerPath = strings.TrimPrefix(inner, folderPrefix)
			}
			if innerPath == inner || !r.isInside(innerPath, outerPath) { // without either prefix, it is a named or an anonymous volume
				continue
			}

			isInsideParent := outerPath != "." && !strings.HasPrefix(innerPath, outerPath+"/") // such as "config" inside ".."
			if isFile || isInsideParent {
				r.notes.Add(noEffectNote(Ignored, "%s is inside %s, and both are mounted. "+
					"They are two volumes, so a service's changes to one don't show in the other.", inner, outer))
				continue
			}
			errs = append(errs, &Error{r.displayPath(absPath(r.terraformRoot, r.Files[0])), fmt.Sprintf("%s is inside %s, and both are mounted. "+
				"As two volumes, they would not share their files. In a further Compose file, mount a named volume in place of one of them", inner, outer)})
		}
	}
	return errs
}

// isInside reports whether one relative path of the Compose file is below another. A path that starts with ~ is only below another such path.
func (r *reader) isInside(inner, outer string) bool {
	if strings.HasPrefix(inner, "~") != strings.HasPrefix(outer, "~") {
		return false
	}
	relative, err := filepath.Rel(absPath(r.projectFolder, outer), absPath(r.projectFolder, inner))
	return err == nil && relative != "." && filepath.IsLocal(relative)
}
