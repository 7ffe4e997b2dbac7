package launcher

import (
	"path"
	"strings"
)

// A stack's argument shared_storage names storage that all nodes can reach: an NFS export, or a path that is mounted on every node. A volume in
// shared storage is a plain folder there, and not an Incus volume.

// SharedVolume describes a service's mount of a volume in shared storage. The mount itself is made by a Share or by a disk device. The JSON names are
// part of app.Format.
type SharedVolume struct {
	Folder   string `json:"folder"` // such as "/mnt/shared/default/shop/uploads", or "nas:/export/default/shop/uploads"
	Subpath  string `json:"subpath,omitempty"`
	Path     string `json:"path"` // mount point in the instance
	ReadOnly bool   `json:"read_only,omitempty"`
	NoCopy   bool   `json:"no_copy,omitempty"` // don't initialize the volume with the image's files
}

// Key returns the volume's name in the Compose file, which is the last element of Folder.
func (v SharedVolume) Key() string { return path.Base(v.Folder) }

// Source returns the folder that is mounted, including the subpath.
func (v SharedVolume) Source() string { return v.Folder + v.Subpath }

// SharedFolders returns the Folder of each shared volume.
func (o Options) SharedFolders() (all []string) {
	for _, v := range o.SharedVolumes {
		all = append(all, v.Folder)
	}
	return all
}

// SharedFoldersOf is like Options.SharedFolders, but reads the Options from an instance's configuration.
func SharedFoldersOf(config map[string]string) []string {
	settings, _ := Parse(config[Key])
	return settings.SharedFolders()
}

// NFSShareOf returns the NFS share for a folder in shared storage, such as "nas:/export/shop". It returns false if folder is a local path on the nodes.
// The share uses NFS 4.1, because version 3 would need an additional program on the server for file locks.
func NFSShareOf(folder string) (Share, bool) {
	host, _, hasHost := strings.Cut(folder, ":/")
	share := Share{Kind: NFS, Host: strings.Trim(host, "[]"), Device: folder, Options: []string{"nfsvers=4.1"}}
	return share, hasHost && !path.IsAbs(folder)
}
