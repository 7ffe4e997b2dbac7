package stack

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// volumeKeys tells which Incus volume a named volume of the Compose file is. As in Docker, its name decides, and its key may change.
type volumeKeys struct {
	stack  string
	exists map[string]bool   // by the name in Incus
	kept   map[string]bool   // no service mounts it now
	named  map[string]string // the name in Incus, by the name in Docker
}

func knownVolumes(stack string, all Services) volumeKeys {
	k := volumeKeys{stack: stack, exists: map[string]bool{}, named: map[string]string{}}
	for _, s := range all {
		maps.Copy(k.named, s.Named)
		for _, name := range s.Volumes {
			k.exists[name] = true
		}
	}
	return k
}

// withKept returns the keys with the volumes that no service mounts. A service that mounts one gets a new instance anyway, so its plan stays the same.
func (k volumeKeys) withKept(all map[string]volume.Stored) volumeKeys {
	with := volumeKeys{stack: k.stack, exists: maps.Clone(k.exists), kept: map[string]bool{}, named: maps.Clone(k.named)}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if k.exists[name] {
			continue
		}

		with.exists[name] = true
		with.kept[name] = true
		if named := all[name].Config[app.KeyNamed]; named != "" && with.named[named] == "" {
			with.named[named] = name
		}
	}
	return with
}

// keyOf returns the key in the name of the Incus volume.
func (k volumeKeys) keyOf(v renderer.CommonVolume, project *compose.Project) string {
	if v.Named == "" {
		return v.Key
	}

	name := k.named[v.Named]
	if key, usual := strings.CutPrefix(v.Named, k.stack+"_"); name == "" && usual { // Docker's name for a volume with that key
		name = k.stack + "-" + compose.VolumeKey(key)
	}
	if !k.exists[name] || k.keepsFormerVolume(v.Name(), name, project) {
		return v.Key
	}
	return strings.TrimPrefix(name, k.stack+"-")
}

// keepsFormerVolume reports whether a key stays with the volume own, although its `name` is that of the volume other. 4a513180 has ignored
// `name`, so each key of that time has its own data.
func (k volumeKeys) keepsFormerVolume(own, other string, project *compose.Project) bool {
	fromThatTime := k.exists[own] && !slices.Contains(slices.Collect(maps.Values(k.named)), own)
	if !fromThatTime {
		return false
	}

	// Two keys would share one volume, or a volume in use would give way to one that the stack has left.
	return project.Mounts(other) || (k.kept[other] && !k.kept[own])
}

// checkVolumes returns an error if two volumes of the files would become one, or if a service would find no files where it has data now.
func (w *Work) checkVolumes(ctx context.Context) error {
	named := map[string]string{}
	for _, want := range w.Deployment.Services {
		for _, v := range want.App.Volumes {
			if v.Common == nil || len(want.ReplicaList()) == 0 { // a removed service leaves its volumes to others
				continue
			}
			if other, there := named[v.Common.Name()]; there && other != v.Common.Named {
				return fmt.Errorf("%w: the volumes named %q and %q would both be the Incus volume %s, which has the data of the former key. "+
					"Give the new volume another key", inventory.ErrRefused, other, v.Common.Named, v.Common.Name())
			}
			named[v.Common.Name()] = v.Common.Named
			_, exists := w.volumes[v.Common.Name()]
			if err := w.Project.Absent[v.Common.Key]; err != nil && !exists && !w.RestoresBackup {
				return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
			}
		}
	}
	for _, m := range w.remounts {
		if err := w.checkRemount(ctx, m); err != nil && !errors.Is(err, incus.ErrUnsupported) {
			return fmt.Errorf("service %q: %w", m.service, err)
		}
	}
	w.warnOfLeftFolders()
	w.warnOfLeftReplicas()
	w.warnOfLeftVolumes()
	return w.checkParts(ctx)
}

func (w *Work) checkRemount(ctx context.Context, m remount) error {
	if m.to.inStack() && !w.isImported(m.to.volume) {
		if err := w.checkHome(m.service, m.before, m.to.volume); err != nil {
			return err
		}
	}
	switch {
	case m.from.volume.ReadOnly:
		if m.from.onServer() && m.to.inStack() && !w.isImported(m.to.volume) {
			w.Warnings.Addf("Folder is no longer mounted", "in service %s, %s becomes %s, which doesn't get the files of %s.", m.service, m.at, m.to, m.from)
		}
		return nil
	case m.dropped:
		return w.checkDropped(ctx, m)
	case m.to.onServer():
		return w.checkToFolder(ctx, m)
	case m.to.share != "":
		w.Warnings.Addf("Data is not copied to the folder", "in service %s, %s becomes %s, and has the data of %s now. "+
			"Copy that data there before the apply, while the service is stopped.", m.service, m.at, m.to, m.from)
		return nil
	case !m.to.inStack(): // the user has filled an external volume
		return nil
	case !m.from.inStack():
		return w.checkFromOutside(ctx, m)
	case w.isImported(m.to.volume):
		return nil
	}
	data, err := w.findData(ctx, m.from)
	if err != nil || data == "" {
		return err
	}
	found, err := w.findData(ctx, m.to)
	if have, _ := w.stored(m.to.holder()); found != "" && len(have.UsedBy) == 0 {
		w.Warnings.Addf("Data is not copied to the volume", "in service %s, %s gets the files that %s has now, and no longer those of %s. "+
			"If it is not a current copy, copy the data first.", m.service, m.at, m.to, m.from)
	}
	if err != nil || found != "" || w.brings(ctx, w.treeOf(m.from), m.from.folder, m.to, data) {
		return err
	}
	return emptiedError(m, data, w.stepsToKeep(m))
}

// checkDropped returns an error if a VOLUME with data would become a folder of the root disk.
func (w *Work) checkDropped(ctx context.Context, m remount) error {
	data, err := w.findData(ctx, m.from)
	if err != nil || data == "" {
		return err
	}
	if w.isOfReplica(m.from) {
		return emptiedError(m, data, "keep the previous image, because the new one has no VOLUME there")
	}
	return emptiedError(m, data, nameSteps(m))
}

func (w *Work) isImported(v renderer.Volume) bool {
	return slices.ContainsFunc(w.Deployment.Imports, func(i deploy.Import) bool { return i.Volume.Common.Name() == v.Common.Name() })
}

// brings reports whether a local file gives a place the content that a file has in another place. The user has then carried the data over.
func (w *Work) brings(ctx context.Context, from incus.FileTree, folder string, to place, data string) bool {
	found, _ := w.files.FindFiles(ctx, from, []string{data})
	target := path.Join(to.folder, strings.TrimPrefix(data, folder))
	return found[data] != nil && slices.ContainsFunc(to.volume.Common.Files, func(f renderer.File) bool {
		return f.Path == target && volume.Untouched(*found[data], f.Digest())
	})
}

func (w *Work) treeOf(at place) incus.FileTree {
	have, _ := w.stored(at.holder())
	return incus.FileTree{Pool: have.Pool, Volume: have.Name, Member: have.Node}
}

// findData returns a file that is not as the provider has copied it there; empty for none.
func (w *Work) findData(ctx context.Context, at place) (string, error) {
	name := at.volume.Common.Name()
	if _, exists := w.stored(name); !exists {
		return "", nil
	}
	copied, err := w.copiedTo(ctx, name)
	if err != nil {
		return "", err
	}
	var ours []string
	data, err := w.files.FindAnyFile(ctx, w.treeOf(at), at.folder, func(path string) bool {
		ours = append(ours, path)
		return copied[path] == ""
	})
	if err != nil || data != "" || len(ours) == 0 {
		return data, err
	}
	found, err := w.files.FindFiles(ctx, w.treeOf(at), ours)
	for _, path := range ours {
		if found[path] != nil && !volume.Untouched(*found[path], strings.TrimPrefix(copied[path], gonePrefix)) {
			return path, nil
		}
	}
	return "", err
}

func emptiedError(m remount, data, steps string) error {
	return fmt.Errorf("%w: %s would be empty, but has data now, such as %s in %s. To keep using the data, %s. "+
		"To start without it, set overrides = { %q = { start_empty = [%[2]q] } }; the old volume is kept",
		inventory.ErrRefused, m.at, data, m.from, steps, m.service)
}

// isOfReplica reports whether a place is in the own volume of a replica; see withVolumesOf.
func (w *Work) isOfReplica(p place) bool { return p.volume.Common.Owner != w.Input.Name }

// stepsToKeep says how the new place of a remount gets the data.
func (w *Work) stepsToKeep(m remount) string {
	whole := m.from.folder == "/" && m.to.folder == "/"
	switch {
	case m.from.volume.IsFile(), m.to.volume.IsFile():
		return "copy the file from the running service to its new place beside the Compose file, with `incus file pull`"
	case whole && (w.isOfReplica(m.from) || w.isOfReplica(m.to)):
		return w.copySteps(m)
	case whole:
		return nameSteps(m)
	case m.from.holder() != m.to.holder():
		return fmt.Sprintf("first mount %s at another path, copy the files there inside the running service, and then apply this change", m.to)
	}
	return "undo this change, move the files inside the running service to where the new mount expects them, and apply again"
}

func nameSteps(m remount) string {
	old := m.from.volume.Common
	return fmt.Sprintf("mount a named volume at %s, and give it `name: %s_%s` in the Compose file", m.at, old.Owner, old.Key)
}

// copySteps has the commands that copy a volume of a replica to one of the stack, or the other way round.
func (w *Work) copySteps(m remount) string {
	from, _ := w.stored(m.from.holder())
	to := m.to.volume.Common
	tags := map[string]string{app.KeyStack: to.Owner, app.KeyVolume: to.Key, app.KeyApp: "", app.KeyReplica: ""}
	if w.isOfReplica(m.to) {
		tags = map[string]string{app.KeyStack: "", app.KeyVolume: m.to.volume.Name, app.KeyApp: to.Owner, app.KeyReplica: m.replica}
	}
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		pairs = append(pairs, key+"="+tags[key])
	}

	target, copyTarget := "", ""
	if from.Node != "" && w.OnCluster() {
		target = " --target " + from.Node
		copyTarget = target + " --destination-target " + from.Node
	}
	first := ""
	if _, exists := w.stored(to.Name()); exists {
		first = "delete the empty volume " + to.Name() + ", "
	}
	return fmt.Sprintf("undo the change of the replicas or the name. With several replicas, each has its own volume for a VOLUME of the image. "+
		"To copy the data instead, stop the service, %srun `incus storage volume copy %s/%s %[2]s/%[4]s --volume-only%[5]s` and "+
		"`incus storage volume set %[2]s %[4]s %[6]s%[7]s`, and apply again",
		first, from.Pool, from.Name, to.Name(), copyTarget, strings.Join(pairs, " "), target)
}
