package app

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// A backup covers the volumes of an App or a stack by default. This file defines how the user adds folders to that and excludes files from it. A
// volume's "key" is its name in the Terraform configuration or the Compose file, and a "share" is an NFS or SMB export.

// Scope lists the additional repositories, the additional folders and the exclusions of a backup. Its JSON is stored in a tag.
type Scope struct {
	AlsoTo  []string `json:"also_to,omitempty"` // names of additional homelabops_backup resources
	Folders []string `json:"folders,omitempty"` // folders on the server or on a share
	// Each entry of Exclude is a volume key, a folder or a share outside Folders, or a pattern that begins with a volume key or with one of Folders.
	Exclude       []string `json:"exclude,omitempty"`
	ExcludeCaches bool     `json:"exclude_caches,omitempty"`
	// SharedFolder is the stack's folder in shared storage (which all nodes can reach). It has a subfolder for each volume key, and is also listed in Folders.
	SharedFolder string `json:"shared,omitempty"`
}

// WithShared returns a copy of b that also covers folder, a stack's folder in shared storage. It returns b unchanged if backups are off or folder is empty.
func (b Backup) WithShared(folder string) Backup {
	if isBackupOff := b.To == ""; isBackupOff || folder == "" {
		return b
	}

	b.SharedFolder = folder
	if !slices.Contains(b.Folders, folder) {
		b.Folders = append(slices.Clone(b.Folders), folder)
	}
	return b
}

// IsShared reports whether source, a path or the name of a share, lies within s.SharedFolder.
func (s Scope) IsShared(source string) bool {
	return s.SharedFolder != "" && PathIsWithin(source, s.SharedFolder)
}

// HasShare reports whether the backup covers the named share, or at least one folder on it.
func (s Scope) HasShare(name string) bool {
	return s.IsShared(name) || slices.ContainsFunc(s.Folders, func(folder string) bool { return PathIsWithin(folder, name) })
}

// Excludes reports whether the volume with the given key is excluded entirely.
func (s Scope) Excludes(key string) bool { return slices.Contains(s.Exclude, key) }

// ExcludesPlace reports whether a whole folder, share or external volume is excluded, by its own name or by that of a folder above it. The entry "/"
// excludes only a mount of the server's root, so that it can't answer for all other folders.
func (s Scope) ExcludesPlace(name string) bool {
	return slices.ContainsFunc(s.Exclude, func(entry string) bool {
		folder := strings.TrimSuffix(entry, "/**")
		return entry == name || (strings.Trim(folder, "/") != "" && PathIsWithin(name, folder))
	})
}

// IsServerEntry reports whether an entry of Exclude begins with a path of the server or the name of a share, rather than with a volume key.
func IsServerEntry(entry string) bool {
	first, _, _ := strings.Cut(entry, "/")
	return first == "" || strings.HasSuffix(first, ":")
}

// ExcludedIn returns the exclusion patterns that apply below root, which is a folder or a volume key. The patterns are relative to root.
func (s Scope) ExcludedIn(root string) (patterns []string) {
	for _, entry := range s.Exclude {
		if pattern, ok := strings.CutPrefix(entry, root+"/"); ok {
			patterns = append(patterns, pattern)
		} else if root == s.SharedFolder && !IsServerEntry(entry) { // a volume key is a subfolder of SharedFolder
			patterns = append(patterns, entry)
		}
	}
	return patterns
}

// FolderOf returns the entry of s.Folders that contains the server path source, or "" if there is none.
func (s Scope) FolderOf(source string) string {
	for _, folder := range s.Folders {
		if PathIsWithin(source, folder) {
			return folder
		}
	}
	return ""
}

// systemPath matches the paths that belong to the operating system, and so exist on a newly installed server too.
var systemPath = regexp.MustCompile(`^/(dev|etc|lib|proc|run|sys|usr|var/run)(/|$)`)

// ServerDataPath returns the server path that a device mounts, if that path may hold the user's data. It returns false for system paths, for devices that
// the provider has added itself (they have the tag KeyPartOf), and for devices that don't mount a server path.
func ServerDataPath(device map[string]string) (source string, ok bool) {
	if !IsHostPath(device) || device[KeyPartOf] != "" || systemPath.MatchString(device["source"]) {
		return "", false
	}
	return path.Clean(device["source"]), true
}
