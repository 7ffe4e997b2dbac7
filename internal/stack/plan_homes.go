package stack

import (
	"fmt"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

// This file decides, without I/O, which volumes are in shared_storage. It goes by the configuration and the images, and not by the nodes, so that
// no outage and no new node changes the answer.

// home is where a volume lives.
type home struct {
	shared bool
	why    string
}

// volumeUser is what decides about the volumes of a service.
type volumeUser struct {
	name     string
	rules    placement.Rules
	database bool
	ofServer []string // its folders and devices of a node
	volumes  []renderer.CommonVolume
}

// chooseHomes returns the home of each volume of a stack on all nodes, by its key.
func chooseHomes(users []volumeUser, storage map[string]Storage) map[string]home {
	bound := map[string]home{}
	for _, u := range users {
		for _, v := range u.volumes {
			if why := u.whyLocal(v, storage[v.Key]); why != "" {
				bound[v.Key] = home{why: why}
			}
		}
	}

	homes := map[string]home{}
	for _, u := range users {
		for _, v := range u.volumes {
			if !homes[v.Key].shared { // a pinned service reaches shared storage too
				homes[v.Key] = u.home(bound)
			}
		}
	}
	maps.Copy(homes, bound)
	return homes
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

// home returns that of the volumes which follow the service. bound has those that don't.
func (u volumeUser) home(bound map[string]home) home {
	if pin, isPinned := u.rules.Pin(); isPinned {
		return home{why: fmt.Sprintf("%s has the constraint %s", u.name, pin)}
	}
	if len(u.ofServer) > 0 {
		return home{why: fmt.Sprintf("%s needs the %s of its node", u.name, u.ofServer[0])}
	}
	for _, v := range u.volumes {
		if _, isLocal := bound[v.Key]; isLocal {
			return home{why: fmt.Sprintf("%s has the local volume %s", u.name, v.Key)}
		}
	}
	return home{shared: true, why: "no constraint pins " + u.name}
}
