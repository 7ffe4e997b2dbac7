package movein

import (
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file decides how each mount is migrated. Where possible, an application's data moves into an Incus volume, so that rollbacks restore it. A
// folder stays on the server if other stacks or people use it too, because they would not see the data written to the volume. The exception is
// a program that merely looks at all applications (see isOverview), for which no application should lose its rollbacks.
//
// A mount's role is a guess at its purpose (applicationData, userFiles or systemFiles), and its content says what exists at its path now. isCopyable
// means that the source is a relative path, and small enough for the provider to read and copy in every apply.

// action says how a mount moves to Incus.
type action string

const (
	imported       action = "imported"     // copied once into a volume, with import_from
	adopted        action = "adopted"      // a server folder and the mounts inside it move into a volume, with adopt_folders
	copiedAsConfig action = "copied"       // configuration files, which each apply copies again
	startsEmpty    action = "starts empty" // there is no data to migrate
	staysOnServer  action = "stays"        // the service keeps mounting the path on the server
	pathUnknown    action = "not found"    // an anonymous volume whose path is unknown
)

// decision is the action for a mount, with its details.
type decision struct {
	action action
	folder string // for adopted: the folder to adopt
	why    string // for staysOnServer: the reason
}

// decide chooses how to migrate the mount mnt, given the mounts of all projects and containers. Mounts that share files in Docker must still share them
// afterwards, so mnt is considered together with its group: all mounts inside the outermost mount that contains mnt.
func decide(mnt mountInfo, all []mountInfo) decision {
	if mnt.serverPath == "" {
		return decision{action: pathUnknown}
	}

	all = slices.DeleteFunc(slices.Clone(all), func(other mountInfo) bool { return isOverview(other, all) })
	top := outermost(mnt, all)
	group := slices.DeleteFunc(slices.Clone(all), func(other mountInfo) bool { return !contains(top, other) })
	isWritten := slices.ContainsFunc(group, func(other mountInfo) bool { return !other.ReadOnly && overlap(mnt, other) })
	// isAlone: all mounts of the group are the same source (volumeKey) in the same stack, which several of its services may mount.
	isAlone := !slices.ContainsFunc(group, func(other mountInfo) bool { return other.stack != mnt.stack || other.volumeKey() != mnt.volumeKey() })

	switch {
	case isAlone && !mnt.isBind():
		return decideVolume(mnt)
	case isConfiguration(mnt, isAlone, isWritten):
		return decision{action: copiedAsConfig}
	}

	if why := reasonToStay(mnt, top, group); why != "" {
		return decision{action: staysOnServer, why: why}
	}
	if isAlone && mnt.isRelative() {
		return decideRelative(mnt)
	}
	if top.content == emptyFolder {
		return decideEmpty(top, all)
	}
	return decision{action: adopted, folder: top.serverPath}
}

// decideEmpty decides for an empty folder that could otherwise be adopted. The provider takes an empty entry of adopt_folders for a disk that isn't
// mounted. A database must not stay in a folder, so its parent is listed instead, unless that is a whole disk or would adopt something that must stay.
func decideEmpty(top mountInfo, all []mountInfo) decision {
	parent := path.Dir(top.serverPath)
	mustStay := func(other mountInfo) bool {
		isAffected := other.stack == top.stack && !other.ReadOnly && within(other.serverPath, parent) && !contains(top, other)
		return isAffected && (outermost(other, all).content == emptyFolder || decide(other, all).action != adopted)
	}
	if !top.isDatabase || parent == "/" || wholeDisk.MatchString(parent) || slices.ContainsFunc(all, mustStay) {
		return decision{action: staysOnServer, why: "it is empty"}
	}
	return decision{action: adopted, folder: parent}
}

// isOverview reports whether a mount only reads a parent folder of other stacks' data or of a database, as a backup program or a dashboard does. A
// folder that some service can write to as a whole is really shared, and so no overview.
func isOverview(reader mountInfo, all []mountInfo) (is bool) {
	if !reader.ReadOnly {
		return false
	}
	for _, other := range all {
		switch {
		case other.ReadOnly:
		case contains(other, reader):
			return false
		case contains(reader, other) && (other.stack != reader.stack || other.isDatabase):
			is = true
		}
	}
	return is
}

// movedOutOf returns the stacks whose data moves out of a folder that reader mounts, so that the reader will see outdated files.
func movedOutOf(reader mountInfo, all []mountInfo) (stacks []string) {
	if !isOverview(reader, all) {
		return nil
	}
	for _, mnt := range all {
		if isMigrated := mnt.service != ""; isMigrated && contains(reader, mnt) && slices.Contains([]action{adopted, imported}, decide(mnt, all).action) {
			stacks = addOnce(stacks, mnt.stack)
		}
	}
	return stacks
}

// contains reports whether the files of inner are visible through outer. A mount of a system folder only contains the same path, so that a monitoring
// tool that mounts "/" doesn't count as sharing every folder. Likewise, a volume is only contained by its own path.
func contains(outer, inner mountInfo) bool {
	if outer.role == systemFiles || !inner.isBind() {
		return outer.serverPath == inner.serverPath
	}
	return within(inner.serverPath, outer.serverPath)
}

func overlap(a, b mountInfo) bool { return contains(a, b) || contains(b, a) }

// outermost returns the outermost mount that contains mnt, which may be mnt itself.
func outermost(mnt mountInfo, all []mountInfo) mountInfo {
	for _, other := range all {
		if contains(other, mnt) {
			mnt = other
		}
	}
	return mnt
}

// isConfiguration reports whether a mount holds configuration files, so that a copy is all that the service needs. isAlone means that no other mount
// shares its files, and isWritten that some mount can write to them. The source must be copyable, and one of these:
//   - a single file, unless it is both shared and writable
//   - a folder that is neither shared nor writable, and doesn't seem to hold the user's own files
func isConfiguration(mnt mountInfo, isAlone, isWritten bool) bool {
	if !mnt.isCopyable {
		return false
	}
	if mnt.content == notFolder {
		return isAlone || !isWritten
	}
	return isAlone && !isWritten && mnt.role != userFiles
}

// reasonToStay returns why the mount mnt can't move into a volume, or "" if it can. top is the outermost mount that contains mnt, and group holds all
// mounts inside top.
func reasonToStay(mnt, top mountInfo, group []mountInfo) string {
	has := func(is func(mountInfo) bool) bool { return slices.ContainsFunc(group, is) }
	otherStackAt := slices.IndexFunc(group, func(other mountInfo) bool { return other.stack != mnt.stack && overlap(mnt, other) })
	subject := "it"
	if top.serverPath != mnt.serverPath {
		subject = "it is in " + top.serverPath + ", which"
	}

	switch {
	case top.role == systemFiles:
		return subject + " belongs to the system"
	case otherStackAt >= 0: // another stack mounts mnt's own files
		return "stack " + group[otherStackAt].stack + " mounts " + group[otherStackAt].serverPath
	case has(func(other mountInfo) bool { return other.stack != mnt.stack }): // another stack mounts another part of top
		return subject + " is shared with another stack"
	case top.content == notFolder:
		return subject + " is no folder"
	case !has(func(other mountInfo) bool { return other.serverPath == top.serverPath && !other.ReadOnly }): // no mount of top is writable
		return subject + " is mounted read-only"
	case has(func(other mountInfo) bool { return other.role == userFiles }):
		return subject + " seems to have your own files"
	case !has(func(other mountInfo) bool { return other.serverPath == top.serverPath && other.role == applicationData }): // top's purpose is unclear
		return subject + " may have your own files"
	}
	return ""
}

// decideVolume decides for a Docker volume that is not shared. It imports even a volume that seems to be missing, so that the apply fails instead of
// starting the service without its data.
func decideVolume(mnt mountInfo) decision {
	if mnt.content == emptyFolder && mnt.Kind != compose.ExternalMount { // an external volume may be a network share, which looks empty while unmounted
		return decision{action: startsEmpty}
	}
	return decision{action: imported}
}

// decideRelative decides for a bind mount with a relative source that is not shared. Existing data is imported. An empty or missing folder starts
// empty if it is copyable, and otherwise stays on the server.
func decideRelative(mnt mountInfo) decision {
	switch {
	case mnt.content != emptyFolder && mnt.content != missingFolder:
		return decision{action: imported}
	case mnt.isCopyable:
		return decision{action: startsEmpty}
	}
	return decision{action: staysOnServer, why: "it has no files"}
}
