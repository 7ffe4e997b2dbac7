package movein

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file turns the decision for each mount (see decision.go) into arguments of the stack resource: import_from, adopt_folders, or an override that
// mounts a path of the server. It also adds comments about the data that is not migrated.

// addMount sets the arguments that carry out the decision for a mount, and adds a comment if its data is not migrated.
func (r *resource) addMount(u mountInfo, d decision) {
	r.compareWithDocker(u)

	switch d.action {
	case imported:
		r.addImport(u)
	case adopted:
		r.adopt(u, d.folder)
	case stays:
		r.leaveOnServer(u, d.why)
	case copied:
		if u.content == missing {
			r.todof("%s doesn't exist on this machine, so it starts empty.", u.key())
		} else if !u.ReadOnly {
			r.notef("%s is copied by the apply. Nothing is copied back.", u.key())
		}
	case startsEmpty:
		r.reportEmpty(u)
	case notFound:
		r.todof("%s is an anonymous volume, and starts empty. If it has data, see %s#find-the-data", u.key(), guide)
	}
}

// reportEmpty explains why a volume will start empty. That is a TODO unless the source is empty and its container is known to be stopped.
func (r *resource) reportEmpty(u mountInfo) {
	switch c := r.project.containerOf(u.service); {
	case u.content == missing:
		r.todof("%s doesn't exist on this machine, so it starts empty. If it has data, set its import_from in `volumes`.", u.key())
	case c.ID == "", c.State.Running:
		r.todof("%s is empty now, so it starts empty. If service %s still runs, stop it, and run this command again.", u.key(), u.service)
	default:
		r.notef("%s is empty, so it starts empty.", u.key())
	}
}

// compareWithDocker rejects the resource if the container mounts a different source than the Compose files specify. This happens if the path came
// from a variable in the user's shell.
func (r *resource) compareWithDocker(u mountInfo) {
	for _, m := range r.project.containerOf(u.service).Mounts {
		if m.Type == "bind" && m.Destination == u.Target && realPath(m.Source) != u.path {
			r.refusef("in Docker, service %s has %s at %s, but its files say %s. Correct them or their .env, and run this command again.",
				u.service, m.Source, u.Target, u.key())
		}
	}
}

// checkUndeclaredMounts rejects the resource if the container has a writable bind mount that the Compose files don't declare. This happens if the
// mount came from a Compose file that no longer exists.
func (r *resource) checkUndeclaredMounts(s compose.InspectedService) {
	for _, m := range r.project.containerOf(s.Name).Mounts {
		if m.Type == "bind" && m.RW && r.project.isUndeclared(s, m) && (clues{source: m.Source}).role() != systemFiles {
			r.refusef("in Docker, service %s has %s at %s, but its files don't. Add that mount, and run this command again.", s.Name, m.Source, m.Destination)
		}
	}
}

// addImport sets import_from for a mount. An external volume becomes a volume of the stack, under the same name.
func (r *resource) addImport(u mountInfo) {
	r.imports[u.key()] = u.path
	r.input.Imported = append(r.input.Imported, compose.KeyOf(u.key()))
	if u.Kind == compose.ExternalMount {
		r.composeOverride.child("volumes")[u.Source] = object{"external": false, "name": escapeDollars(u.Volume)}
	}
}

// shortenImports replaces the path in import_from with "docker" wherever the provider would find the same path by itself.
func (r *resource) shortenImports() {
	for key, source := range r.imports {
		if usual := r.loaded.InDocker[compose.KeyOf(key)]; usual != "" && realPath(usual) == source {
			r.imports[key] = stack.FromDocker
		}
	}
}

// adopt adds folder, which is or contains the mount's source, to adopt_folders.
func (r *resource) adopt(u mountInfo, folder string) {
	if u.Source != u.path {
		r.mountFromServer(u)
	}
	if !slices.Contains(r.input.Adopted, folder) {
		r.input.Adopted = append(r.input.Adopted, folder)
	}
	if u.path == folder && u.content == missing {
		r.todof("%s doesn't exist on this machine. Check that the server has it.", folder)
	}
}

// leaveOnServer keeps a mount's data at its path on the server, and adds a comment with the reason.
func (r *resource) leaveOnServer(u mountInfo, why string) {
	if u.isRelative() || !u.isBind() {
		r.mountFromServer(u)
	}

	r.explained.Add(compose.ServerPathNote(u.Source), compose.ServerPathNote(u.path))
	switch {
	case !u.isBind():
		r.todof("volume %s stays in Docker's folder, because %s. Move it to another folder before you prune volumes or remove Docker.", u.key(), why)
	case u.path == "/":
		r.todof("Service %s mounts /, where imported and adopted folders get no new data. If it backs them up, give their stacks a backup.", u.service)
	case u.ReadOnly && u.role == systemFiles: // needs no comment
	default:
		r.notef("%s stays on the server, outside restore points: %s.", u.key(), why)
	}
}

// mountFromServer adds a Compose override that replaces the source of a mount with its absolute path on the server.
func (r *resource) mountFromServer(u mountInfo) {
	if u.content == missing {
		r.todof("%s doesn't exist on this machine. Check that the server has it.", u.path)
	}

	service := r.composeOverride.child("services").child(u.service)
	mounts, _ := service["volumes"].([]any)
	service["volumes"] = append(mounts, u.bindMountEntry())
}

// bindMountEntry returns an entry for a service's `volumes` that mounts the path on the server. Only Compose's short syntax creates a missing folder.
// A former volume therefore gets the long syntax, so that an empty folder can't silently take its place.
func (u mountInfo) bindMountEntry() any {
	source, target := escapeDollars(u.path+u.Subpath), escapeDollars(u.Target)
	isShort := u.isBind() && u.Propagation == "" && !strings.Contains(source+target, ":")
	switch {
	case isShort && u.ReadOnly:
		return source + ":" + target + ":ro"
	case isShort:
		return source + ":" + target
	}

	mount := object{"type": "bind", "source": source, "target": target, "read_only": u.ReadOnly}
	mount.child("bind")["create_host_path"] = false
	if u.Propagation != "" {
		mount.child("bind")["propagation"] = u.Propagation
	}
	return mount
}

// escapeDollars escapes text so that Compose doesn't interpolate variables in it.
func escapeDollars(text string) string { return strings.ReplaceAll(text, "$", "$$") }

// reportBlockingReaders adds a TODO, ahead of all others, if read-only mounts force other stacks' data to stay on the server, where rollbacks don't
// restore it. The typical cause is a backup program that mounts a parent folder.
func (c *configuration) reportBlockingReaders(allMounts []mountInfo) {
	readers, stacks := blockingReaders(allMounts)
	if len(readers) == 0 {
		return
	}

	var mounts []string
	for _, u := range readers {
		mounts = addOnce(mounts, u.mountedBy()+" mounts "+u.path)
	}
	c.todos = slices.Insert(c.todos, 0, fmt.Sprintf("TODO: NO ROLLBACK RESTORES THE DATA OF THESE STACKS: %s.\n"+
		"Their folders stay on the server, because %s read-only, and would see no new data.\n"+
		"If that is for a backup, remove the mount, and run this command again: it then adopts the folders. Give those stacks a backup before you apply:\n"+
		"  backup = { to = homelabops_backup.offsite.id } # %sguides/backup.md has that resource",
		strings.Join(stacks, ", "), strings.Join(mounts, ", and "), app.Manual))
}
