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

// This file contains what only the services of a stack need: volumes that several services share, and placeholders for secrets. A service's Spec is hashed
// with the placeholders in it, so that no hash depends on a secret, and Spec.Reveal fills in the values afterwards.

// CommonVolume describes a volume that belongs to a stack instead of a single App. All services that refer to it mount the same volume.
type CommonVolume struct {
	Owner, Key string // the name of the stack, and the volume's name within the stack
	// FormerKey is the Key of a path with characters outside ASCII in releases up to commit 025ea623, under which the volume may exist. It is not hashed.
	FormerKey string
	Pool      string   // the storage pool; empty for the default. It is not hashed.
	Empty     bool     // don't initialize a new volume with the files that the image has at its path
	Files     []File   // written before each new instance starts, with paths relative to the volume. They are not hashed.
	Removed   []string // paths of files that are deleted before Files are written
	// Copied holds the File.Digest of each file that earlier applies have copied into the volume, keyed by path. It reveals whether the software has
	// modified a file since.
	Copied map[string]string
	// Named is the name that a named volume would have in Docker. It still identifies the volume if the key in the Compose file changes.
	Named string
	// Folder is the folder of the server that this volume replaces; see the argument adopt_folders. It is not hashed.
	Folder string
	// File is set if only a single file of the volume is mounted, the one at OnlyFile.
	File bool
	// Adopts is set if an earlier release of the provider kept the mounted file inside the instance. It is the path in the volume to which that file is
	// copied. It has nothing to do with adopt_folders.
	Adopts string
	// Modes holds the local permissions of Files and of their folders, keyed by path. They apply only to entries that are newly created.
	Modes map[string]Mode
	// Chmod lists the paths in Modes whose permissions are also applied to existing entries.
	Chmod []string
}

// Mode is the type, the permissions and the owner of a local file or folder.
type Mode struct {
	fs.FileMode
	UID, GID int
}

// Private reports whether other users are denied read access. Unlike the rest of the mode, this bit is the same under all common umasks.
func (m Mode) Private() bool { return m.Perm()&0o004 == 0 }

// LinkTo returns the File.Content that represents a symbolic link to target in a CommonVolume.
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

// IsFile reports whether v mounts a single file instead of a folder.
func (v Volume) IsFile() bool { return v.Common != nil && v.Common.File }

// Digest returns a hash of a file's content, permissions and owner. Digests are stored, so the algorithm is part of app.Format.
func (f File) Digest() string {
	text, _ := json.Marshal([]any{[]byte(f.Content), f.Permissions(), f.UID, f.GID}) // can't fail for bytes and numbers
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}

// Name returns the name of the volume in Incus.
func (v CommonVolume) Name() string { return v.Owner + "-" + v.Key }

// LogExitStatus is the raw.lxc line that makes LXC log how the main process has exited. Incus 7.0 itself reports no exit status.
const LogExitStatus = "lxc.log.level = INFO"

// SecretPlaceholder returns the text that replaces a secret from App.Variables until the hashes have been computed. Every shell treats the text as a single
// word.
func SecretPlaceholder(name string) string { return "homelabops_secret_" + name + "_homelabops" }

var secretPlaceholder = regexp.MustCompile(`homelabops_secret_(\w+?)_homelabops`)

// HasPlaceholder reports whether a text contains a SecretPlaceholder.
func HasPlaceholder(text string) bool { return secretPlaceholder.MatchString(text) }

// NamePlaceholders replaces each SecretPlaceholder with ${NAME}, for messages.
func NamePlaceholders(text string) string { return secretPlaceholder.ReplaceAllString(text, "$${$1}") }

// Reveal returns a copy of texts in which the placeholders are replaced with the values of the App's secrets.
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

// Reveal fills in the secrets in the Spec of a stack's service. Call it only after the hashes have been computed. Environment variables that contain a
// secret or a line break are moved from Config to Hidden, which a new instance gets but a plan never compares.
func (s *Spec) Reveal(a App) {
	if a.Config[app.KeyStack] == "" {
		return
	}

	s.Hidden = map[string]string{}
	for key, value := range maps.Clone(s.Config) {
		name, isVariable := strings.CutPrefix(key, "environment.")
		if isVariable && (HasPlaceholder(value) || strings.ContainsAny(value, "\r\n")) {
			s.Hidden[name] = a.Reveal(value)[0]
			delete(s.Config, key)
		}
	}

	s.Container.Command, s.Container.Args = a.Reveal(s.Container.Command...), a.Reveal(s.Container.Args...)
	if len(s.Container.Args) == 0 {
		s.Container.Args = nil // in Docker, an empty command means the image's command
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

// SetsForService reports whether the provider sets an Incus key on a service's instance although the key is not in Config. That applies to the Hidden
// variables, and to HOME if the service specifies a user.
func (s Spec) SetsForService(key string) bool {
	name, isVariable := strings.CutPrefix(key, "environment.")
	_, hidden := s.Hidden[name]
	isService := s.Hidden != nil // Reveal creates the map for every service of a stack
	return (isVariable && hidden) || (key == HomeKey && isService && s.Container.User != "")
}
