package movein

import (
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file turns the decision for each mount (see decision.go) into arguments of the stack resource: import_from, adopt_folders, or an override that
// mounts a path of the server. import_from copies data once into a volume, and adopt_folders moves a server folder, with the mounts inside it, into a
// volume. This file also adds comments about the data that is not migrated.

// addMount sets the arguments that carry out the decision for a mount, and adds a comment if its data is not migrated.
func (r *resource) addMount(mnt mountInfo, d decision) {
	r.compareWithDocker(mnt)

	switch d.action {
	case imported:
		r.addImport(mnt)
	case adopted:
		r.adopt(mnt, d.folder)
	case staysOnServer:
		r.leaveOnServer(mnt, d.why)
	case copiedAsConfig:
		if mnt.content == missingFolder {
			r.todof("%s doesn't exist on this machine, so it starts empty.", mnt.volumeKey())
		} else if !mnt.ReadOnly {
			r.notef("%s is copied by the apply. Nothing is copied back.", mnt.volumeKey())
		}
	case startsEmpty:
		r.reportEmpty(mnt)
	case pathUnknown:
		r.todof("%s is an anonymous volume, and starts empty. If it has data, see %s#find-the-data", mnt.volumeKey(), guideURL)
	}
}

// reportEmpty explains why a volume will start empty. That is a TODO unless the source is empty and its container is known to be stopped.
func (r *resource) reportEmpty(mnt mountInfo) {
	switch c := r.project.containerOf(mnt.service); {
	case mnt.content == missingFolder:
		r.todof("%s doesn't exist on this machine, so it starts empty. If it has data, set its import_from in `volumes`.", mnt.volumeKey())
	case c.ID == "", c.State.Running: // no container was found, or it may still write data
		r.todof("%s is empty now, so it starts empty. If service %s still runs, stop it, and run this command again.", mnt.volumeKey(), mnt.service)
	default:
		r.notef("%s is empty, so it starts empty.", mnt.volumeKey())
	}
}

// compareWithDocker rejects the resource if the container mounts a different source than the Compose files specify. This happens if the path came
// from a variable in the user's shell.
func (r *resource) compareWithDocker(mnt mountInfo) {
	for _, m := range r.project.containerOf(mnt.service).Mounts {
		if m.Type == "bind" && m.Destination == mnt.Target && realPath(m.Source) != mnt.serverPath {
			r.refusef("in Docker, service %s has %s at %s, but its files say %s. Correct them or their .env, and run this command again.",
				mnt.service, m.Source, mnt.Target, mnt.volumeKey())
		}
	}
}

// checkUndeclaredMounts rejects the resource if the container has a writable bind mount that the Compose files don't declare. This happens if the
// mount came from a Compose file that no longer exists.
func (r *resource) checkUndeclaredMounts(s compose.InspectedService) {
	for _, m := range r.project.containerOf(s.Name).Mounts {
		isWritableBind := m.Type == "bind" && m.RW
		if isWritableBind && r.project.isUndeclared(s, m) && (roleClues{source: m.Source}).role() != systemFiles { // paths such as /dev hold no data
			r.refusef("in Docker, service %s has %s at %s, but its files don't. Add that mount, and run this command again.", s.Name, m.Source, m.Destination)
		}
	}
}

// addImport sets import_from for a mount. An external volume becomes a volume of the stack, under the same name.
func (r *resource) addImport(mnt mountInfo) {
	r.importFrom[mnt.volumeKey()] = mnt.serverPath
	r.input.ImportedKeys = append(r.input.ImportedKeys, compose.KeyOf(mnt.volumeKey()))
	if mnt.Kind == compose.ExternalMount {
		r.composeOverride.child("volumes")[mnt.Source] = object{"external": false, "name": escapeDollars(mnt.Volume)}
	}
}

// shortenImports replaces the path in import_from with "docker" wherever the provider would find the same path by itself.
func (r *resource) shortenImports() {
	for key, source := range r.importFrom {
		if usual := r.loaded.DockerFolders[compose.KeyOf(key)]; usual != "" && realPath(usual) == source {
			r.importFrom[key] = stack.FromDocker
		}
	}
}

// adopt adds folder, which is or contains the mount's source, to adopt_folders.
func (r *resource) adopt(mnt mountInfo, folder string) {
	if mnt.Source != mnt.serverPath { // the Compose file doesn't name the source by its resolved, absolute path
		r.mountFromServer(mnt)
	}
	r.input.AdoptFolders = compose.Outermost(append(r.input.AdoptFolders, folder))
	if mnt.isDatabase && mnt.content == emptyFolder {
		r.todof("%s is empty now, so it starts empty. If it is on a disk that isn't mounted, mount that before the apply.", mnt.serverPath)
	}
	if mnt.serverPath == folder && mnt.content == missingFolder {
		r.todof("%s doesn't exist on this machine. Check that the server has it.", folder)
	}
}

// leaveOnServer keeps a mount's data at its path on the server, and adds a comment with the reason. Only an absolute path stays a server folder by
// itself, so a relative path or a volume needs an override.
func (r *resource) leaveOnServer(mnt mountInfo, why string) {
	if mnt.isRelative() || !mnt.isBind() {
		r.mountFromServer(mnt)
	}

	// The comments below replace the provider's general warning about a mounted server path.
	r.explainedWarnings.Add(compose.ServerPathNote(mnt.Source), compose.ServerPathNote(mnt.serverPath))
	switch {
	case !mnt.isBind():
		r.todof("volume %s stays in Docker's folder, because %s. Move it to another folder before you prune volumes or remove Docker.", mnt.volumeKey(), why)
	case mnt.serverPath == "/":
		r.todof("Service %s mounts /, where imported and adopted folders get no new data. "+
			"If it backs them up, the backup above takes its place.", mnt.service)
	case mnt.ReadOnly && mnt.role == systemFiles: // needs no comment
	default:
		r.notef("%s stays on the server, outside restore points: %s.", mnt.volumeKey(), why)
	}
}

// mountFromServer adds a Compose override that replaces the source of a mount with its absolute path on the server.
func (r *resource) mountFromServer(mnt mountInfo) {
	if mnt.content == missingFolder {
		r.todof("%s doesn't exist on this machine. Check that the server has it.", mnt.serverPath)
	}

	service := r.composeOverride.child("services").child(mnt.service)
	mounts, _ := service["volumes"].([]any)
	service["volumes"] = append(mounts, mnt.bindMountEntry())
}

// bindMountEntry returns an entry for a service's `volumes` that mounts the path on the server. Only Compose's short syntax creates a missing folder.
// A former volume therefore gets the long syntax, so that an empty folder can't silently take its place.
func (mnt mountInfo) bindMountEntry() any {
	source, target := escapeDollars(mnt.serverPath+mnt.Subpath), escapeDollars(mnt.Target)
	isShort := mnt.isBind() && mnt.Propagation == "" && !strings.Contains(source+target, ":")
	switch {
	case isShort && mnt.ReadOnly:
		return source + ":" + target + ":ro"
	case isShort:
		return source + ":" + target
	}

	mount := object{"type": "bind", "source": source, "target": target, "read_only": mnt.ReadOnly}
	mount.child("bind")["create_host_path"] = false
	if mnt.Propagation != "" {
		mount.child("bind")["propagation"] = mnt.Propagation
	}
	return mount
}

// escapeDollars escapes text so that Compose doesn't interpolate variables in it.
func escapeDollars(text string) string { return strings.ReplaceAll(text, "$", "$$") }

// reportOutdatedReaders adds a TODO for each program that reads a parent of folders that become volumes.
func (c *configuration) reportOutdatedReaders(allMounts []mountInfo) {
	for _, reader := range allMounts {
		if stacks := movedOutOf(reader, allMounts); len(stacks) > 0 {
			c.todof("%s reads %s, and WILL SEE OUTDATED FILES there, because the data of these stacks moves into volumes: %s.\n"+
				"If it is a backup program, the backup below takes its place. If it needs the current files of a stack, move that stack's folder "+
				"from adopt_folders to backup.folders.", reader.mountedBy(), reader.serverPath, strings.Join(stacks, ", "))
		}
	}
}
