package app

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// Scope lists the extra folders of a backup, its exclusions, and its further repositories. Its JSON names are part of Format.
type Scope struct {
	AlsoTo        []string `json:"also_to,omitempty"`
	Folders       []string `json:"folders,omitempty"` // of the server, or of a share
	Exclude       []string `json:"exclude,omitempty"` // each is a key of a volume, or a pattern that begins with such a key or with a folder
	ExcludeCaches bool     `json:"exclude_caches,omitempty"`
	// Shared is the one of Folders that has the volumes in shared storage, each under its key.
	Shared string `json:"shared,omitempty"`
}

// WithShared returns the backup with the folder of a stack in shared storage, if there are both.
func (b Backup) WithShared(folder string) Backup {
	if b.To == "" || folder == "" {
		return b
	}

	b.Shared = folder
	if !slices.Contains(b.Folders, folder) {
		b.Folders = append(slices.Clone(b.Folders), folder)
	}
	return b
}

// IsShared reports whether a path or a share is in Shared.
func (s Scope) IsShared(source string) bool { return s.Shared != "" && Within(source, s.Shared) }

// HasShare reports whether the backup has the share with a name, or a folder of it.
func (s Scope) HasShare(name string) bool {
	return s.IsShared(name) || slices.ContainsFunc(s.Folders, func(folder string) bool { return Within(folder, name) })
}

// Excludes reports whether a whole volume is left out, given its KeyVolume.
func (s Scope) Excludes(key string) bool { return slices.Contains(s.Exclude, key) }

// ExcludedIn returns the patterns that are left out of a folder, or of the volume with a key. They are relative to it.
func (s Scope) ExcludedIn(root string) (patterns []string) {
	for _, entry := range s.Exclude {
		if pattern, is := strings.CutPrefix(entry, root+"/"); is {
			patterns = append(patterns, pattern)
		} else if root == s.Shared && s.FolderOf(entry) == "" { // it begins with a key
			patterns = append(patterns, entry)
		}
	}
	return patterns
}

// FolderOf returns the one of Folders that has a path of the server; empty for none.
func (s Scope) FolderOf(source string) string {
	for _, folder := range s.Folders {
		if Within(source, folder) {
			return folder
		}
	}
	return ""
}

// ofSystem matches the paths that a new server brings along.
var ofSystem = regexp.MustCompile(`^/(dev|etc|lib|proc|run|sys|usr|var/run)(/|$)`)

// ServerData returns the path of the server that a device mounts, unless each server has it.
func ServerData(device map[string]string) (source string, is bool) {
	if !IsHostPath(device) || device[KeyPartOf] != "" || ofSystem.MatchString(device["source"]) {
		return "", false
	}
	return path.Clean(device["source"]), true
}
