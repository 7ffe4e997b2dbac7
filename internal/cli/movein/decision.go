package movein

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file decides how each mount is migrated. Where possible, an application's data moves into an Incus volume, so that rollbacks restore it. A
// folder stays on the server if other stacks or people use it too, because they would not see the data written to the volume.

// action says how a mount moves to Incus.
type action string

const (
	imported    action = "imported"     // copied once into a volume, with import_from
	adopted     action = "adopted"      // a server folder and the mounts inside it move into a volume, with adopt_folders
	copied      action = "copied"       // configuration files, which each apply copies again
	startsEmpty action = "starts empty" // there is no data to migrate
	stays       action = "stays"        // the service keeps mounting the path on the server
	notFound    action = "not found"    // an anonymous volume whose path is unknown
)

// decision is the action for a mount, with its details.
type decision struct {
	action action
	folder string // for adopted: the folder to adopt
	why    string // for stays: the reason
}

// decide chooses how to migrate the mount u, given the mounts of all projects and containers. Mounts that share files in Docker must still share them
// afterwards, so u is considered together with its group: all mounts inside the outermost mount that contains u.
func decide(u mountInfo, all []mountInfo) decision {
	if u.path == "" {
		return decision{action: notFound}
	}

	top := outermost(u, all)
	group := slices.DeleteFunc(slices.Clone(all), func(other mountInfo) bool { return !contains(top, other) })
	isWritten := slices.ContainsFunc(group, func(other mountInfo) bool { return !other.ReadOnly && overlap(u, other) })
	isAlone := !slices.ContainsFunc(group, func(other mountInfo) bool { return other.stack != u.stack || other.key() != u.key() })

	switch {
	case isAlone && !u.isBind():
		return decideVolume(u)
	case isConfiguration(u, isAlone, isWritten):
		return decision{action: copied}
	}

	if why := reasonToStay(u, top, group); why != "" {
		return decision{action: stays, why: why}
	}
	if isAlone && u.isRelative() {
		return decideRelative(u)
	}
	if top.content == empty {
		return decision{action: stays, why: "it is empty"}
	}
	return decision{action: adopted, folder: top.path}
}

// blockingReaders returns the read-only mounts of parent folders that keep the folders below them from becoming volumes, and the stacks that those
// folders belong to. It finds them by deciding again without the read-only mounts.
func blockingReaders(all []mountInfo) (readers []mountInfo, stacks []string) {
	reads := func(reader, u mountInfo) bool { return reader.ReadOnly && reader.path != u.path && contains(reader, u) }
	readsAny := func(reader mountInfo) bool {
		return slices.ContainsFunc(all, func(u mountInfo) bool { return reads(reader, u) })
	}
	rest := slices.DeleteFunc(slices.Clone(all), readsAny)

	var freed []mountInfo
	for _, u := range rest {
		without := decide(u, rest).action
		wouldMove := without == adopted || without == imported
		if u.service != "" && wouldMove && decide(u, all).action == stays {
			freed = append(freed, u)
			stacks = addOnce(stacks, u.stack)
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(reader mountInfo) bool {
		return !slices.ContainsFunc(freed, func(u mountInfo) bool { return reads(reader, u) })
	}), stacks
}

// contains reports whether the files of inner are visible through outer. A mount of a system folder only contains the same path, so that a monitoring
// tool that mounts "/" doesn't count as sharing every folder. Likewise, a volume is only contained by its own path.
func contains(outer, inner mountInfo) bool {
	if outer.role == systemFiles || !inner.isBind() {
		return outer.path == inner.path
	}
	return within(inner.path, outer.path)
}

func overlap(a, b mountInfo) bool { return contains(a, b) || contains(b, a) }

// outermost returns the outermost mount that contains u, which may be u itself.
func outermost(u mountInfo, all []mountInfo) mountInfo {
	for _, other := range all {
		if contains(other, u) {
			u = other
		}
	}
	return u
}

// isConfiguration reports whether a mount holds configuration files, so that a copy is all that the service needs. isAlone means that no other mount
// shares its files, and isWritten that some mount can write to them.
func isConfiguration(u mountInfo, isAlone, isWritten bool) bool {
	if !u.copyable {
		return false
	}
	if u.content == notFolder {
		return isAlone || !isWritten
	}
	return isAlone && !isWritten && u.role != userFiles
}

// reasonToStay returns why the mount u can't move into a volume, or "" if it can. top is the outermost mount that contains u, and group holds all
// mounts inside top.
func reasonToStay(u, top mountInfo, group []mountInfo) string {
	has := func(is func(mountInfo) bool) bool { return slices.ContainsFunc(group, is) }
	foreign := slices.IndexFunc(group, func(other mountInfo) bool { return other.stack != u.stack && overlap(u, other) })
	subject := "it"
	if top.path != u.path {
		subject = "it is in " + top.path + ", which"
	}

	switch {
	case top.role == systemFiles:
		return subject + " belongs to the system"
	case foreign >= 0:
		return "stack " + group[foreign].stack + " mounts " + group[foreign].path
	case has(func(other mountInfo) bool { return other.stack != u.stack }):
		return subject + " is shared with another stack"
	case top.content == notFolder:
		return subject + " is no folder"
	case !has(func(other mountInfo) bool { return other.path == top.path && !other.ReadOnly }):
		return subject + " is mounted read-only"
	case has(func(other mountInfo) bool { return other.role == userFiles }):
		return subject + " seems to have your own files"
	case !has(func(other mountInfo) bool { return other.path == top.path && other.role == applicationData }):
		return subject + " may have your own files"
	}
	return ""
}

// decideVolume decides for a Docker volume that is not shared. It imports even a volume that seems to be missing, so that the apply fails instead of
// starting the service without its data.
func decideVolume(u mountInfo) decision {
	if u.content == empty && u.Kind != compose.ExternalMount { // an external volume may be a network share, which looks empty while unmounted
		return decision{action: startsEmpty}
	}
	return decision{action: imported}
}

// decideRelative decides for a bind mount with a relative source that is not shared.
func decideRelative(u mountInfo) decision {
	switch {
	case u.content != empty && u.content != missing:
		return decision{action: imported}
	case u.copyable:
		return decision{action: startsEmpty}
	}
	return decision{action: stays, why: "it has no files"}
}
