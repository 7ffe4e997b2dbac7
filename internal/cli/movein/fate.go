package movein

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// action says how a mount moves to Incus.
type action string

const (
	imported    action = "imported" // with import_from
	adopted     action = "adopted"  // with adopt_folders
	copied      action = "copied"   // by each apply, as files of the configuration
	startsEmpty action = "starts empty"
	stays       action = "stays" // the service mounts the path of the server
	notFound    action = "not found"
)

// fate is an action with its details.
type fate struct {
	action action
	folder string // which is adopted
	why    string // it stays
}

// fateOf decides what becomes of one of all uses in a home. Mounts that see the same files in Docker also do so afterwards.
func fateOf(u use, all []use) fate {
	if u.path == "" {
		return fate{action: notFound}
	}

	top := outermost(u, all)
	group := slices.DeleteFunc(slices.Clone(all), func(other use) bool { return !contains(top, other) })
	isWritten := slices.ContainsFunc(group, func(other use) bool { return !other.ReadOnly && overlap(u, other) })
	isAlone := !slices.ContainsFunc(group, func(other use) bool { return other.stack != u.stack || other.key() != u.key() })

	switch {
	case isAlone && !u.isBind():
		return fateOfVolume(u)
	case isConfiguration(u, isAlone, isWritten):
		return fate{action: copied}
	}

	if why := whyStaying(u, top, group); why != "" {
		return fate{action: stays, why: why}
	}
	if isAlone && u.isRelative() {
		return fateOfRelative(u)
	}
	if top.content == empty {
		return fate{action: stays, why: "it is empty"}
	}
	return fate{action: adopted, folder: top.path}
}

// readersOfOthers returns the read-only uses without which the folders below them would become volumes, and the stacks of those folders.
func readersOfOthers(all []use) (readers []use, stacks []string) {
	reads := func(reader, u use) bool { return reader.ReadOnly && reader.path != u.path && contains(reader, u) }
	readsAny := func(reader use) bool {
		return slices.ContainsFunc(all, func(u use) bool { return reads(reader, u) })
	}
	rest := slices.DeleteFunc(slices.Clone(all), readsAny)

	var freed []use
	for _, u := range rest {
		without := fateOf(u, rest).action
		wouldMove := without == adopted || without == imported
		if u.service != "" && wouldMove && fateOf(u, all).action == stays {
			freed = append(freed, u)
			stacks = addOnce(stacks, u.stack)
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(reader use) bool {
		return !slices.ContainsFunc(freed, func(u use) bool { return reads(reader, u) })
	}), stacks
}

// contains reports whether one use sees the files of another. A monitor that mounts all of the server is no user of each folder.
func contains(outer, inner use) bool {
	if outer.role == systemFiles || !inner.isBind() {
		return outer.path == inner.path
	}
	return within(inner.path, outer.path)
}

func overlap(a, b use) bool { return contains(a, b) || contains(b, a) }

func outermost(u use, all []use) use {
	for _, other := range all {
		if contains(other, u) {
			u = other
		}
	}
	return u
}

// isConfiguration reports whether a copy of the local files is all that a service needs.
func isConfiguration(u use, isAlone, isWritten bool) bool {
	if !u.copyable {
		return false
	}
	if u.content == noFolder {
		return isAlone || !isWritten
	}
	return isAlone && !isWritten && u.role != usersFiles
}

// whyStaying returns why a group of uses, which all are in top, can't get a volume; empty if it can.
func whyStaying(u, top use, group []use) string {
	has := func(is func(use) bool) bool { return slices.ContainsFunc(group, is) }
	foreign := slices.IndexFunc(group, func(other use) bool { return other.stack != u.stack && overlap(u, other) })
	subject := "it"
	if top.path != u.path {
		subject = "it is in " + top.path + ", which"
	}

	switch {
	case top.role == systemFiles:
		return subject + " belongs to the system"
	case foreign >= 0:
		return "stack " + group[foreign].stack + " mounts " + group[foreign].path
	case has(func(other use) bool { return other.stack != u.stack }):
		return subject + " is shared with another stack"
	case top.content == noFolder:
		return subject + " is no folder"
	case !has(func(other use) bool { return other.path == top.path && !other.ReadOnly }):
		return subject + " is mounted read-only"
	case has(func(other use) bool { return other.role == usersFiles }):
		return subject + " seems to have your own files"
	case !has(func(other use) bool { return other.path == top.path && other.role == applicationData }):
		return subject + " may have your own files"
	}
	return ""
}

// fateOfVolume also imports a volume that seems to be missing, so that the apply fails instead of starting without it.
func fateOfVolume(u use) fate {
	if u.content == empty && u.Kind != compose.ExternalMount { // that may be a share, which is empty unless it is mounted
		return fate{action: startsEmpty}
	}
	return fate{action: imported}
}

func fateOfRelative(u use) fate {
	switch {
	case u.content != empty && u.content != missing:
		return fate{action: imported}
	case u.copyable:
		return fate{action: startsEmpty}
	}
	return fate{action: stays, why: "it has no files"}
}
