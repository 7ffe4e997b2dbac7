package movein

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// addData sets the arguments for the fate of a mount, and names what they don't take along.
func (r *resource) addData(u use, f fate) {
	r.compareWithDocker(u)

	switch f.action {
	case imported:
		r.addImport(u)
	case adopted:
		r.adopt(u, f.folder)
	case stays:
		r.leave(u, f.why)
	case copied:
		if u.content == missing {
			r.todof("%s doesn't exist on this machine, so it starts empty.", u.key())
		} else if !u.ReadOnly {
			r.notef("%s is copied by the apply. Nothing is copied back.", u.key())
		}
	case startsEmpty:
		r.nameEmpty(u)
	case notFound:
		r.todof("%s is an anonymous volume, and starts empty. If it has data, see %s#find-the-data", u.key(), guide)
	}
}

func (r *resource) nameEmpty(u use) {
	switch c := r.project.containerOf(u.service); {
	case u.content == missing:
		r.todof("%s doesn't exist on this machine, so it starts empty. If it has data, set its import_from in `volumes`.", u.key())
	case c.ID == "", c.State.Running:
		r.todof("%s is empty now, so it starts empty. If service %s still runs, stop it, and run this command again.", u.key(), u.service)
	default:
		r.notef("%s is empty, so it starts empty.", u.key())
	}
}

// compareWithDocker notices a path that has come from a variable of the user's shell.
func (r *resource) compareWithDocker(u use) {
	for _, m := range r.project.containerOf(u.service).Mounts {
		if m.Type == "bind" && m.Destination == u.Target && realPath(m.Source) != u.path {
			r.refusef("in Docker, service %s has %s at %s, but its files say %s. Correct them or their .env, and run this command again.",
				u.service, m.Source, u.Target, u.key())
		}
	}
}

// checkUnwritten notices a folder that has come from a Compose file which is gone.
func (r *resource) checkUnwritten(s compose.InspectedService) {
	for _, m := range r.project.containerOf(s.Name).Mounts {
		if m.Type == "bind" && m.RW && r.project.lacks(s, m) && (clues{source: m.Source}).role() != systemFiles {
			r.refusef("in Docker, service %s has %s at %s, but its files don't. Add that mount, and run this command again.", s.Name, m.Source, m.Destination)
		}
	}
}

func (r *resource) addImport(u use) {
	r.imports[u.key()] = u.path
	r.input.Imported = append(r.input.Imported, compose.KeyOf(u.key()))
	if u.Kind == compose.ExternalMount {
		r.changes.at("volumes")[u.Source] = object{"external": false, "name": withoutVariables(u.Volume)}
	}
}

// shortenImports writes "docker" for each source that the provider finds by itself.
func (r *resource) shortenImports() {
	for key, source := range r.imports {
		if usual := r.loaded.InDocker[compose.KeyOf(key)]; usual != "" && realPath(usual) == source {
			r.imports[key] = stack.FromDocker
		}
	}
}

func (r *resource) adopt(u use, folder string) {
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

func (r *resource) leave(u use, why string) {
	if u.isRelative() || !u.isBind() {
		r.mountFromServer(u)
	}

	r.explained.Add(compose.ServerPathNote(u.Source), compose.ServerPathNote(u.path))
	switch {
	case !u.isBind():
		r.todof("volume %s stays in Docker's folder, because %s. Move it to another folder before you prune volumes or remove Docker.", u.key(), why)
	case u.path == "/":
		r.todof("Service %s mounts /, where imported and adopted folders get no new data. If it backs them up, give their stacks a backup.", u.service)
	case u.ReadOnly && u.role == systemFiles:
	default:
		r.notef("%s stays on the server, outside restore points: %s.", u.key(), why)
	}
}

// mountFromServer replaces the source of a mount with its absolute path.
func (r *resource) mountFromServer(u use) {
	if u.content == missing {
		r.todof("%s doesn't exist on this machine. Check that the server has it.", u.path)
	}

	service := r.changes.at("services").at(u.service)
	mounts, _ := service["volumes"].([]any)
	service["volumes"] = append(mounts, u.fromServer())
}

// fromServer returns an entry of a service's volumes. Only the short form creates a missing folder, which must not take the place of a volume.
func (u use) fromServer() any {
	source, target := withoutVariables(u.path+u.Subpath), withoutVariables(u.Target)
	isShort := u.isBind() && u.Propagation == "" && !strings.Contains(source+target, ":")
	switch {
	case isShort && u.ReadOnly:
		return source + ":" + target + ":ro"
	case isShort:
		return source + ":" + target
	}

	mount := object{"type": "bind", "source": source, "target": target, "read_only": u.ReadOnly}
	mount.at("bind")["create_host_path"] = false
	if u.Propagation != "" {
		mount.at("bind")["propagation"] = u.Propagation
	}
	return mount
}

// withoutVariables returns a text as a Compose file has to write it.
func withoutVariables(text string) string { return strings.ReplaceAll(text, "$", "$$") }

// nameReaders says which read-only mounts keep the data of other stacks out of restore points, as those of a backup program do.
func (c *configuration) nameReaders(uses []use) {
	readers, stacks := readersOfOthers(uses)
	if len(readers) == 0 {
		return
	}

	var mounts []string
	for _, u := range readers {
		mounts = addOnce(mounts, u.user()+" mounts "+u.path)
	}
	c.todos = slices.Insert(c.todos, 0, fmt.Sprintf("TODO: NO ROLLBACK RESTORES THE DATA OF THESE STACKS: %s.\n"+
		"Their folders stay on the server, because %s read-only, and would see no new data.\n"+
		"If that is for a backup, remove the mount, and run this command again: it then adopts the folders. Give those stacks a backup before you apply:\n"+
		"  backup = { to = homelabops_backup.offsite.id } # %sguides/backup.md has that resource",
		strings.Join(stacks, ", "), strings.Join(mounts, ", and "), app.Manual))
}
