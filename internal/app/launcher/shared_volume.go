package launcher

import (
	"path"
	"strings"
)

// SharedVolume is the mount of a volume in the argument shared_storage. A Share or a device brings it. The JSON names are part of app.Format.
type SharedVolume struct {
	Folder   string `json:"folder"` // such as "/mnt/shared/default/shop/uploads", or "nas:/export/default/shop/uploads"
	Subpath  string `json:"subpath,omitempty"`
	Path     string `json:"path"` // in the instance
	ReadOnly bool   `json:"read_only,omitempty"`
	NoCopy   bool   `json:"no_copy,omitempty"` // it doesn't start with the files of the image
}

// Key returns that of the volume in its stack.
func (v SharedVolume) Key() string { return path.Base(v.Folder) }

// Source returns the folder that is mounted.
func (v SharedVolume) Source() string { return v.Folder + v.Subpath }

// SharedFolders returns the Folder of each shared volume.
func (o Options) SharedFolders() (all []string) {
	for _, v := range o.Shared {
		all = append(all, v.Folder)
	}
	return all
}

// SharedFoldersOf is Options.SharedFolders for the configuration of an instance.
func SharedFoldersOf(config map[string]string) []string {
	settings, _ := Parse(config[Key])
	return settings.SharedFolders()
}

// Export returns the share for a folder of shared_storage. It reports false for a path of the nodes.
// Version 3 of NFS would need a program on the server for its locks.
func Export(folder string) (Share, bool) {
	host, _, hasHost := strings.Cut(folder, ":/")
	share := Share{Kind: NFS, Host: strings.Trim(host, "[]"), Device: folder, Options: []string{"nfsvers=4.1"}}
	return share, hasHost && !path.IsAbs(folder)
}
