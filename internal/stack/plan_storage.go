package stack

import (
	"fmt"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

// This file decides which volumes are in shared storage (argument shared_storage) and which are local to a node. The decision depends only on the
// configuration and the images, so that an outage or a new node never changes it.

// storageChoice records whether a volume is in shared storage, and the reason to show to the user.
type storageChoice struct {
	isShared bool
	why      string
}

// volumeUser holds the properties of a service that determine where its volumes are stored.
type volumeUser struct {
	name          string
	rules         placement.Rules
	isDatabase    bool
	nodeResources []string // the folders and devices that tie the service to a node
	volumes       []renderer.CommonVolume
}

// chooseStorage decides where each volume of a stack that spans the cluster is stored. The result is keyed by volume key. A volume is shared if at
// least one of its services is free to move between nodes, unless the volume must always be local.
func chooseStorage(users []volumeUser, storage map[string]Storage) map[string]storageChoice {
	alwaysLocal := map[string]storageChoice{}
	for _, u := range users {
		for _, v := range u.volumes {
			if why := u.whyLocal(v, storage[v.Key]); why != "" {
				alwaysLocal[v.Key] = storageChoice{why: why}
			}
		}
	}

	choices := map[string]storageChoice{}
	for _, u := range users {
		for _, v := range u.volumes {
			if !choices[v.Key].isShared { // one movable service is enough, because pinned services can reach shared storage too
				choices[v.Key] = u.storageChoice(alwaysLocal)
			}
		}
	}
	maps.Copy(choices, alwaysLocal)
	return choices
}

// whyLocal returns the reason why the volume must be local regardless of where its services run, or "" if it may be shared.
func (u volumeUser) whyLocal(v renderer.CommonVolume, s Storage) string {
	switch {
	case s.LocalReason != "": // the user's own reason
		return s.LocalReason
	case u.isDatabase:
		return u.name + " is a database"
	case s.Pool != "", s.Size != "":
		return "it has a pool or a size"
	case s.ImportFrom != "", v.Folder != "": // import_from, or an adopted folder
		return "it is imported"
	case len(v.Files) > 0:
		return "it gets the files beside the Compose file"
	}
	return ""
}

// storageChoice returns the storage that suits the service: local if the service is tied to a node anyway, and shared otherwise. alwaysLocal holds
// the volumes for which whyLocal has found a reason.
func (u volumeUser) storageChoice(alwaysLocal map[string]storageChoice) storageChoice {
	if pin, isPinned := u.rules.Pin(); isPinned {
		return storageChoice{why: fmt.Sprintf("%s has the constraint %s", u.name, pin)}
	}
	if len(u.nodeResources) > 0 {
		return storageChoice{why: fmt.Sprintf("%s needs the %s of its node", u.name, u.nodeResources[0])}
	}
	for _, v := range u.volumes {
		if _, isLocal := alwaysLocal[v.Key]; isLocal {
			return storageChoice{why: fmt.Sprintf("%s has the local volume %s", u.name, v.Key)}
		}
	}
	return storageChoice{isShared: true, why: "no constraint pins " + u.name}
}
