package app

import (
	"path"
	"strings"
)

// adoptedPath is where an instance has the folders that its volumes have taken the place of. Only through an instance can a plan see them.
const adoptedPath = "/.adopted"

// AdoptedPath returns where an instance has the folder of the volume with a name in Incus.
func AdoptedPath(volume string) string { return path.Join(adoptedPath, volume) }

// AdoptedDevice returns the device for AdoptedPath, and its name. of is the device of the volume. The owners are not mapped, so the instance
// reads only what any user of the server can.
func AdoptedDevice(folder, volume, of string) (name string, device map[string]string) {
	return "adopted." + of, map[string]string{
		"type": "disk", "source": folder, "path": AdoptedPath(volume), "readonly": "true", "required": "false", KeyPartOf: of,
	}
}

// FolderUse is a folder of the server that a stack, an App or an instance mounts, or has adopted.
type FolderUse struct {
	Owner, Path string
	Adopted     bool
}

// FolderUses returns those among some devices.
func FolderUses(owner string, devices map[string]map[string]string) (all []FolderUse) {
	for _, device := range devices {
		if folder, isData := ServerData(device); isData {
			all = append(all, FolderUse{Owner: owner, Path: folder})
		} else if IsHostPath(device) && strings.HasPrefix(device["path"], adoptedPath+"/") {
			all = append(all, FolderUse{Owner: owner, Path: device["source"], Adopted: true})
		}
	}
	return all
}
