package stack

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file applies the argument volumes.

// store applies the argument to the volumes of an App, and gives them the keys under which they exist.
func (b blueprint) store(a *renderer.App) {
	for n, v := range a.Volumes {
		if v.Common != nil {
			a.Volumes[n] = b.withStorage(v)
		}
	}
}

func (b blueprint) withStorage(v renderer.Volume) renderer.Volume {
	settings := b.Storage[v.Common.Key]
	common := *v.Common
	common.Key = b.keys.keyOf(common, b.Project)
	common.Pool = settings.Pool

	v.Common = &common
	v.Size = settings.Size
	return v
}

// noteKeys adds the volumes of a service to w.written.
func (w *Work) noteKeys(s compose.Service, image compose.Image) {
	a, _ := w.overridden(s).WithImage(image)
	for _, v := range a.Volumes {
		if v.Common != nil {
			w.written[w.withStorage(v).Common.Name()] = v.Common.Key
		}
	}
}

// dropCovered leaves out the volumes of the image at which the files have a mount through /var/run. written is the number of volumes in the files.
// Earlier releases have missed that, so a volume that the service already has stays.
func (b blueprint) dropCovered(a *renderer.App, written int) {
	ofImage := slices.DeleteFunc(slices.Clone(a.Volumes[written:]), func(v renderer.Volume) bool {
		if v.Common == nil || (b.keys.exists[v.Common.Name()] && !b.keys.kept[v.Common.Name()]) {
			return false
		}
		return slices.Contains(slices.Collect(maps.Values(a.WrittenPaths)), v.Path)
	})
	a.Volumes = append(a.Volumes[:written], ofImage...)
}

// storageOf returns the settings of a volume that has been through store.
func (w *Work) storageOf(v renderer.Volume) Storage {
	key := w.written[v.Common.Name()]
	s := w.Storage[key]
	if s.From == FromDocker {
		s.From = cmp.Or(w.Project.InDocker[key], FromDocker)
	}

	s.From = cmp.Or(s.From, v.Common.Folder)
	s.Written = cmp.Or(s.Written, v.Common.Folder)
	return s
}

// planStorage sets the imports, and tells the user what each new volume starts with.
func (w *Work) planStorage() error {
	mounted := map[string]renderer.Volume{}
	for _, want := range w.Deployment.Services {
		for _, v := range want.App.Volumes {
			if v.Common != nil && len(want.ReplicaList()) > 0 && (!v.ReadOnly || !w.isWritten(v.Common.Name())) {
				mounted[w.written[v.Common.Name()]] = v
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(w.Storage)) {
		if err := w.checkKey(key, mounted); err != nil {
			return err
		}
	}
	for name := range w.volumes {
		if w.isMounted(name) || w.Project.Mounts(name) { // an apply may have been killed after its commit
			w.tagVolume(name, app.KeyImporting, "")
		}
	}
	for _, key := range slices.Sorted(maps.Keys(mounted)) {
		for _, s := range w.sourcesOf(mounted[key]) {
			if err := w.planVolume(mounted[key], s); err != nil {
				return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
			}
		}
	}
	w.expectData()
	return nil
}

// checkKey returns an error unless an element of the argument can take effect. mounted has the volumes by their keys.
func (w *Work) checkKey(key string, mounted map[string]renderer.Volume) error {
	if mounted[key].Common != nil || len(w.Unread) > 0 {
		return nil
	}

	s, inner := w.Storage[key], w.innerVolumes()
	at := slices.IndexFunc(inner, func(v dataPath) bool { return v.key() == key })
	switch {
	case at < 0:
		return refuse("volumes has %q, but the stack has no such volume. It has: %s", s.Written,
			strings.Join(each(slices.Sorted(maps.Keys(mounted)), w.asWritten), ", "))
	case inner[at].onServer():
		return refuse("volumes has %q, but that is %s, which no import changes. To make it a part of a volume, set %s", s.Written, inner[at].place,
			compose.AdoptLine(append(slices.Clone(w.Input.Adopted), inner[at].top())))
	case s.Size != "" || s.Pool != "":
		return refuse("volumes has %q, which is a folder in %s. Move its size and pool to %q", s.Written, inner[at].place,
			w.asWritten(w.written[inner[at].holder()]))
	}
	return nil
}

// asWritten returns how the argument names the volume with a key.
func (w *Work) asWritten(key string) string { return cmp.Or(w.Project.Folders[key], key) }

// AwaitsBackup reports whether a backup is about to give the stack its volumes.
func (w *Work) AwaitsBackup() bool {
	return w.RestoresBackup && !w.change.isRestored && (w.now.Empty() || w.LostData) && len(w.volumes) == 0
}

const whereData = "Folders and volumes"

// planVolume is planStorage for one source of a volume.
func (w *Work) planVolume(v renderer.Volume, s source) error {
	name := v.Common.Name()
	folder := w.Project.Folders[w.written[name]] // the relative path for which it stands, if any
	mustWait := slices.ContainsFunc(w.sourcesOf(v), func(one source) bool { return one.From != "" && w.writesTo(one.From, name) })

	switch have, exists := w.volumes[name]; {
	case exists && s.Pool != "" && s.Pool != have.Pool:
		return fmt.Errorf("volume %s is in pool %q, and stays there. To move it, destroy the stack, which keeps its volumes, "+
			"run `incus storage volume move %[2]s/%[1]s %[3]s/%[1]s`, and apply again", name, have.Pool, s.Pool)
	case have.Config[app.KeyRestoring] != "":
	case s.From == FromDocker:
		return fmt.Errorf("import_from of %q is %q, but that is only for a named volume. Write the absolute path of its folder", s.Written, FromDocker)
	case s.From != "" && w.isUnfinished(have), s.From != "" && !exists && mustWait:
		w.importStopped(deploy.Import{Volume: v, From: s.From, Inside: s.inside, Top: s.top, Exists: exists}, s.Written)
	case w.isUnfinished(have):
		w.Warnings.Addf("Import is unfinished", "volume %s has what the import of a failed update has copied, which may be outdated or incomplete. "+
			"To copy again, set import_from. To start empty, give the volume another name.", name)
	case exists && s.From != "" && (w.keys.kept[name] || !strings.Contains(have.Config[app.KeyImported], "from "+s.From+" at ")):
		w.Warnings.Addf("Nothing is imported", "volume %s exists, so %s is not read. Its last import: %s. To import, destroy the stack, and rename the volume "+
			"with `incus storage volume rename %s %[1]s old-%[1]s`.", name, s.From, cmp.Or(have.Config[app.KeyImported], "none"), have.Pool)
	case exists && folder != "" && w.keys.kept[name]:
		w.Warnings.Addf(whereData, "%s is the existing volume %s, not a folder of the server.", folder, name)
	case exists && w.keys.kept[name] && w.change.prior == nil && !w.change.isRestored:
		w.Warnings.Addf("Existing data is used", "the new stack starts on volume %s, which an earlier stack of this name has left. "+
			"To start empty, first run `incus storage volume delete %s %[1]s`.", name, have.Pool)
	case exists, w.AwaitsBackup():
	case s.From != "":
		if info, err := os.Stat(s.From); deploy.IsArchive(s.From) && (err != nil || !info.Mode().IsRegular()) {
			return fmt.Errorf("import_from of %q is %s, but the machine that runs Terraform has no such file", s.Written, s.From)
		}
		w.Deployment.Imports = append(w.Deployment.Imports, deploy.Import{Volume: v, From: s.From, Inside: s.inside, Top: s.top})
		what := "the new volume " + name
		if s.inside != "" {
			what = "a folder in " + what
		}
		text := fmt.Sprintf("%s is %s, and gets only a copy of %s. Stop all that uses the source before the apply.", s.Written, what, s.From)
		if s.top != "" {
			text += " " + goesStale
		}
		w.Warnings.Addf(whereData, "%s", text)
	case folder != "" && len(v.Common.Files) == 0:
		w.Warnings.Addf(whereData, "%s is the new volume %s, and starts empty. To use a folder of the server, write its absolute path. "+
			"To bring data in, set import_from in `volumes`.", folder, name)
	case folder != "":
		w.Warnings.Addf(whereData, "%s is the new volume %s, and gets a copy of its files (%d). Nothing is copied back.", folder, name, len(v.Common.Files))
	}
	return nil
}
