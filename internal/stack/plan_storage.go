package stack

import (
	"fmt"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

// This file decides, without I/O, which volumes are in shared_storage. It goes by the configuration and the images, and not by the nodes, so that
// no outage and no new node changes the answer.

// storageChoice reports whether a volume is in shared storage, and why.
type storageChoice struct {
	shared bool
	why    string
}

// volumeUser holds the facts about a service that decide where its volumes are stored.
type volumeUser struct {
	name     string
	rules    placement.Rules
	database bool
	ofServer []string // its folders and devices of a node
	volumes  []renderer.CommonVolume
}

// chooseStorage returns the choice for each volume of a stack on all nodes, by its key.
func chooseStorage(users []volumeUser, storage map[string]Storage) map[string]storageChoice {
	bound := map[string]storageChoice{}
	for _, u := range users {
		for _, v := range u.volumes {
			if why := u.whyLocal(v, storage[v.Key]); why != "" {
				bound[v.Key] = storageChoice{why: why}
			}
		}
	}

	choices := map[string]storageChoice{}
	for _, u := range users {
		for _, v := range u.volumes {
			if !choices[v.Key].shared { // a pinned service reaches shared storage too
				choices[v.Key] = u.storageChoice(bound)
			}
		}
	}
	maps.Copy(choices, bound)
	return choices
}

// whyLocal says why a volume is local wherever its services may run; empty if it isn't.
func (u volumeUser) whyLocal(v renderer.CommonVolume, s Storage) string {
	switch {
	case s.Local != "":
		return s.Local
	case u.database:
		return u.name + " is a database"
	case s.Pool != "", s.Size != "":
		return "it has a pool or a size"
	case s.From != "", v.Folder != "":
		return "it is imported"
	case len(v.Files) > 0:
		return "it gets the files beside the Compose file"
	}
	return ""
}

// storageChoice returns the choice for the volumes that follow the service. bound has the volumes that are always local.
func (u volumeUser) storageChoice(bound map[string]storageChoice) storageChoice {
	if pin, isPinned := u.rules.Pin(); isPinned {
		return storageChoice{why: fmt.Sprintf("%s has the constraint %s", u.name, pin)}
	}
	if len(u.ofServer) > 0 {
		return storageChoice{why: fmt.Sprintf("%s needs the %s of its node", u.name, u.ofServer[0])}
	}
	for _, v := range u.volumes {
		if _, isLocal := bound[v.Key]; isLocal {
			return storageChoice{why: fmt.Sprintf("%s has the local volume %s", u.name, v.Key)}
		}
	}
	return storageChoice{shared: true, why: "no constraint pins " + u.name}
}
