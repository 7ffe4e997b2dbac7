package stack

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file has the remounts from and to folders of the server.

// writtenFolders returns the folders of the server to which the present services can write.
func (w *Work) writtenFolders() (all []string) {
	for _, s := range w.now.Sorted() {
		if s.record == nil {
			continue
		}
		for _, top := range mountsOf(s.record.Config.load().App) {
			if top.onServer() && !top.volume.ReadOnly {
				all = append(all, top.folder)
			}
		}
	}
	return all
}

// writesTo reports whether the present services may write to the source of an import. A link may give their folder another name.
func (w *Work) writesTo(source, holder string) bool {
	if deploy.IsArchive(source) || !w.change.GetsInstances() {
		return false
	}
	return slices.ContainsFunc(w.writtenFolders(), func(folder string) bool { return overlap(folder, path.Clean(source)) }) ||
		slices.ContainsFunc(w.remounts, func(m remount) bool { return m.from.onServer() && m.to.holder() == holder })
}

// isMounted reports whether a present service mounts a volume.
func (w *Work) isMounted(name string) bool {
	return slices.ContainsFunc(w.now.Sorted(), func(s *Service) bool { return slices.Contains(s.Volumes, name) })
}

// isUnfinished reports whether a volume has only what the import of a failed update has left.
func (w *Work) isUnfinished(have volume.Stored) bool {
	return have.Config[app.KeyImporting] != "" && !w.isMounted(have.Name)
}

// importStopped plans an import for the downtime of the stack.
func (w *Work) importStopped(i deploy.Import, written string) {
	i.Stopped = true
	w.Deployment.Imports = append(w.Deployment.Imports, i)
	w.tagVolume(i.Volume.Common.Name(), app.KeyImporting, "")
	text := fmt.Sprintf("%s is volume %s, and gets a copy of %s while all services are stopped, which adds to the downtime. "+
		"The source stays as it is, and a failed update returns to it.", written, i.Volume.Common.Name(), i.From)
	if i.Top != "" {
		text += " " + goesStale
	}
	if w.Policy.Rehearse {
		text += " This update is not rehearsed, because the volume has no data before the stop."
	}
	w.Warnings.Addf("Folder is copied into a volume", "%s", text)
	for n := range w.Deployment.Services {
		w.Deployment.Services[n].Rollout.Rehearse = false
	}
}

// findOutside is findData for a place that only the old instance shows. If that can't tell, it returns the path itself.
func (w *Work) findOutside(ctx context.Context, m remount) string {
	old := m.old.First()
	if old == nil || !old.Running() || old.Frozen() {
		return m.at
	}
	found, err := w.files.FindAnyFile(ctx, incus.FileTree{Instance: old.Name}, m.at, func(name string) bool {
		at, _ := placeOf(m.before, name)
		return at.volume.Path == m.from.volume.Path
	})
	if err != nil {
		return m.at
	}
	return found
}

// checkFromOutside returns an error if a volume of the stack takes the place of a folder or an external volume, and doesn't get its data.
func (w *Work) checkFromOutside(ctx context.Context, m remount) error {
	name, source := m.to.holder(), w.storageOf(m.to.volume).From
	if w.isImported(m.to.volume) {
		misplaced := m.from.onServer() && overlap(path.Clean(source), m.from.folder) && path.Join(source, m.to.folder) != m.from.folder
		if !misplaced {
			return nil
		}
		return m.refusal(fmt.Sprintf("would get %s, but has %s now", path.Join(source, m.to.folder), m.from.folder), w.importSteps(m))
	}
	data := w.findOutside(ctx, m)
	if data == "" {
		return nil
	}
	have, exists := w.volumes[name]
	if exists && !w.isMounted(name) && !w.isUnfinished(have) {
		return m.refusal(fmt.Sprintf("would get the earlier data of volume %s, but has the data of %s now", name, m.from),
			fmt.Sprintf("run `incus storage volume rename %s %s old-%[2]s`, and fill the new volume with import_from", have.Pool, name))
	}
	found, err := w.findData(ctx, m.to)
	if filled := found != "" && !w.isUnfinished(have); err != nil || filled {
		return err
	}
	if old := m.old.First(); old != nil && w.brings(ctx, incus.FileTree{Instance: old.Name}, m.at, m.to, data) {
		return nil
	}
	return m.refusal("would be empty, but has the data of "+m.from.String()+" now", w.importSteps(m))
}

// importSteps says how a volume gets the data of a remount.
func (w *Work) importSteps(m remount) string {
	key := w.written[m.to.holder()]
	source, fits := strings.CutSuffix(m.from.folder, strings.TrimSuffix(m.to.folder, "/"))
	have, exists := w.volumes[m.to.holder()]
	switch {
	case m.to.volume.IsFile():
		return "copy the file from the running service to its new place beside the Compose file, with `incus file pull`"
	case !m.from.onServer():
		return "stop the service, pack that data into a tar file, and set import_from in `volumes` to that file"
	case !fits, source == "", exists && !w.isUnfinished(have):
		return fmt.Sprintf("mount a new volume at %s, and set its import_from in `volumes` to %q", m.at, m.from.folder)
	}
	return fmt.Sprintf("set volumes = { %q = { import_from = %q } }. The apply then stops the stack, and copies the folder",
		w.asWritten(key), source)
}

// checkToFolder makes the apply check that a folder which takes the place of data has files. A plan can't look at the server's folders.
func (w *Work) checkToFolder(ctx context.Context, m remount) error {
	if m.from.inStack() {
		if data, err := w.findData(ctx, m.from); err != nil || data == "" {
			return err
		}
	} else if w.findOutside(ctx, m) == "" {
		return nil
	}
	w.Warnings.Addf("Data is not copied to the folder", "in service %s, %s becomes %s, and has the data of %s now. Copy that data there before the apply, "+
		"while the service is stopped. The apply refuses an empty folder.", m.service, m.at, m.to, m.from)
	refusal := m.refusal(fmt.Sprintf("has the data of %s now, but %s has no files", m.from, m.to), "stop the service, copy the data there, and apply again")
	w.Deployment.Folders = append(w.Deployment.Folders, deploy.Folder{Path: m.to.folder, Refusal: fmt.Errorf("service %q: %w", m.service, refusal)})
	return nil
}

// warnOfLeftFolders names the folders whose data no service gets any more.
func (w *Work) warnOfLeftFolders() {
	left := map[string]bool{}
	for _, folder := range w.writtenFolders() {
		left[folder] = true
	}
	var used []string
	for _, i := range w.Deployment.Imports {
		used = append(used, path.Clean(i.From))
	}
	for _, s := range w.change.Services {
		for _, top := range mountsOf(s.Want.App) {
			if top.onServer() {
				used = append(used, top.folder)
			}
		}
	}
	for _, folder := range slices.Sorted(maps.Keys(left)) {
		if !slices.ContainsFunc(used, func(other string) bool { return within(folder, other) }) {
			w.Warnings.Addf("Folder is no longer mounted",
				"no service mounts %s any more. Its files stay on the server, and the stack doesn't get them.", folder)
		}
	}
}

// String describes the place.
func (p place) String() string {
	switch {
	case p.onServer():
		return "the server's " + p.folder
	case p.share != "":
		return "the share " + p.share
	}
	return "volume " + p.holder()
}

func (m remount) refusal(problem, steps string) error {
	return fmt.Errorf("%w: %s %s. To keep using the data, %s. To start without it, set overrides = { %q = { start_empty = [%[2]q] } }; the data is kept",
		inventory.ErrRefused, m.at, problem, steps, m.service)
}
