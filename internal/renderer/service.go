package renderer

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// CommonVolume describes a volume that belongs to an App.Owner instead of an App. All Apps that name it mount the same volume.
type CommonVolume struct {
	Owner, Key string
	Pool       string   // in which the volume exists or is created; empty for the default. It is not hashed.
	Empty      bool     // a new volume doesn't get the files that the image has at its path
	Files      []File   // written before each new instance starts. Their paths begin at the volume, and they are not hashed.
	Removed    []string // paths of files that are deleted before Files are written
	// Copied has the File.Digest of each file that earlier applies have copied, by its path. The software may have changed the file since.
	Copied map[string]string
	// Named is the name of a named volume in Docker. It stays if the volume gets another key in the Compose file.
	Named string
	// Folder is the folder of the server whose place the volume takes; see adopt_folders. It is not hashed.
	Folder string
	// File is set if only the volume's file at OnlyFile is mounted.
	File bool
	// Adopts is a path in the volume. The file that the old instance has at the mount's path is copied there; empty for none.
	Adopts string
	// Modes has the local permissions of Files, and the folders, by their paths. They apply to what is created.
	Modes map[string]Mode
	// Chmod has the paths in Modes that get their permissions even if they exist.
	Chmod []string
}

// Mode is the type, the permissions and the owner of a local file or folder.
type Mode struct {
	fs.FileMode
	UID, GID int
}

// Private reports whether other users can't read it. Unlike the rest of a mode, that doesn't differ between the usual umasks.
func (m Mode) Private() bool { return m.Perm()&0o004 == 0 }

// LinkTo returns the File.Content that stands for a symbolic link in a CommonVolume.
func LinkTo(target string) string { return incus.LinkPrefix + target }

// OnlyFile is the path of the mounted file in a volume with CommonVolume.File.
const OnlyFile = "/file"

// Source returns the source of the disk device that mounts v from the Incus volume with the given name.
func (v Volume) Source(name string) string {
	if v.IsFile() {
		return name + OnlyFile
	}
	return name + v.Subpath
}

// IsFile reports whether a single file is mounted.
func (v Volume) IsFile() bool { return v.Common != nil && v.Common.File }

// Digest returns a hash of a file's content, permissions and owner. It is part of app.Format.
func (f File) Digest() string {
	text, _ := json.Marshal([]any{[]byte(f.Content), f.Permissions(), f.UID, f.GID}) // can't fail for bytes and numbers
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}

// Name returns the name of the volume in Incus.
func (v CommonVolume) Name() string { return v.Owner + "-" + v.Key }

// LogExitStatus is the line of raw.lxc with which LXC logs how the main process has ended. Incus 7.0 reports no exit status.
const LogExitStatus = "lxc.log.level = INFO"

// SecretPlaceholder returns the text that stands for a secret of App.Variables until the hashes are computed. It is one word for any shell.
func SecretPlaceholder(name string) string { return "homelabops_secret_" + name + "_homelabops" }

var secretPlaceholder = regexp.MustCompile(`homelabops_secret_(\w+?)_homelabops`)

// HasPlaceholder reports whether a text contains a SecretPlaceholder.
func HasPlaceholder(text string) bool { return secretPlaceholder.MatchString(text) }

// NamePlaceholders replaces each SecretPlaceholder with ${NAME}, for messages.
func NamePlaceholders(text string) string { return secretPlaceholder.ReplaceAllString(text, "$${$1}") }

// Reveal returns texts with the values of the App's secrets in place of their placeholders.
func (a App) Reveal(texts ...string) []string {
	texts = slices.Clone(texts)
	for n := range texts {
		texts[n] = secretPlaceholder.ReplaceAllStringFunc(texts[n], func(match string) string {
			if value, known := a.Variables[secretPlaceholder.FindStringSubmatch(match)[1]]; known {
				return value
			}
			return match
		})
	}
	return texts
}

// Reveal completes the spec of a stack's service after its hashes are computed. It fills in the secrets. Variables with a secret or a line
// break move from Config to Hidden.
func (s *Spec) Reveal(a App) {
	if a.Config[app.KeyStack] == "" {
		return
	}
	s.Hidden = map[string]string{}
	for key, value := range maps.Clone(s.Config) {
		if name, is := strings.CutPrefix(key, "environment."); is && (HasPlaceholder(value) || strings.ContainsAny(value, "\r\n")) {
			s.Hidden[name] = a.Reveal(value)[0]
			delete(s.Config, key)
		}
	}
	s.Container.Command, s.Container.Args = a.Reveal(s.Container.Command...), a.Reveal(s.Container.Args...)
	if len(s.Container.Args) == 0 {
		s.Container.Args = nil // for Docker, an empty command is the image's
	}
	s.Container.Options.PostStart, s.Container.Options.PreStop = a.revealHooks(s.Container.Options.PostStart), a.revealHooks(s.Container.Options.PreStop)
	s.Container.Options.Shares = slices.Clone(s.Container.Options.Shares)
	for n, share := range s.Container.Options.Shares {
		s.Container.Options.Shares[n].Options = a.Reveal(share.Options...)
	}
	for n := range s.Files {
		s.Files[n].Content = a.Reveal(s.Files[n].Content)[0]
	}
}

func (a App) revealHooks(hooks []launcher.Hook) (all []launcher.Hook) {
	for _, h := range hooks {
		h.Command, h.Variables = a.Reveal(h.Command...), maps.Clone(h.Variables)
		for name, value := range h.Variables {
			h.Variables[name] = a.Reveal(value)[0]
		}
		all = append(all, h)
	}
	return all
}

// SetsForService reports whether the provider sets a key on a stack's service, although Config lacks it.
func (s Spec) SetsForService(key string) bool {
	name, isVariable := strings.CutPrefix(key, "environment.")
	_, hidden := s.Hidden[name]
	return (isVariable && hidden) || (key == HomeKey && s.Hidden != nil && s.Container.User != "")
}
