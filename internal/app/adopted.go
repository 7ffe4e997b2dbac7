package app

import (
	"path"
	"strings"
)

// A volume "adopts" a folder of the server when it replaces that folder in a mount and starts with a copy of its files. The old folder stays mounted
// in the instance, read-only, so that a plan can check whether something still writes to it.

// adoptedPath is the directory below which an instance mounts the adopted folders. A plan can read the server's folders only through an instance.
const adoptedPath = "/.adopted"

// AdoptedPath returns the path at which an instance mounts the folder that a volume has adopted. volume is the volume's name in Incus.
func AdoptedPath(volume string) string { return path.Join(adoptedPath, volume) }

// AdoptedDevice returns the name and the settings of the disk device that mounts folder at AdoptedPath. volumeDevice is the name of the volume's own
// device. File owners are not mapped, so the instance can read only the files that every user of the server can read.
func AdoptedDevice(folder, volume, volumeDevice string) (name string, device map[string]string) {
	return "adopted." + volumeDevice, map[string]string{
		"type": "disk", "source": folder, "path": AdoptedPath(volume), "readonly": "true", "required": "false", KeyPartOf: volumeDevice,
	}
}

// FolderUse records that Owner (a stack, an App or an instance) mounts the server folder Path, or has adopted it.
type FolderUse struct {
	Owner, Path string
	Adopted     bool
}

// FolderUses returns the server folders that the given devices mount or have adopted. It leaves out system paths such as /etc.
func FolderUses(owner string, devices map[string]map[string]string) (all []FolderUse) {
	for _, device := range devices {
		if folder, isData := ServerDataPath(device); isData {
			all = append(all, FolderUse{Owner: owner, Path: folder})
		} else if IsHostPath(device) && strings.HasPrefix(device["path"], adoptedPath+"/") {
			all = append(all, FolderUse{Owner: owner, Path: device["source"], Adopted: true})
		}
	}
	return all
}
