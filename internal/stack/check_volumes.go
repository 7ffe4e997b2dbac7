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
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// checkVolumes returns an error if two volumes of the files would become one, or if a service would find no files where it has data now.
func (c *checker) checkVolumes(ctx context.Context, remounts []remount) error {
	named := map[string]string{}
	for _, want := range c.deployment.Services {
		for _, v := range want.App.Volumes {
			if v.Common == nil || len(want.ReplicaList()) == 0 { // a removed service leaves its volumes to others
				continue
			}
			if other, there := named[v.Common.Name()]; there && other != v.Common.Named {
				return fmt.Errorf("%w: the volumes named %q and %q would both be the Incus volume %s, which has the data of the former key. "+
					"Give the new volume another key", inventory.ErrRefused, other, v.Common.Named, v.Common.Name())
			}
			named[v.Common.Name()] = v.Common.Named
			_, exists := c.volumes[v.Common.Name()]
			if err := c.Project.Absent[v.Common.Key]; err != nil && !exists && !c.RestoresBackup {
				return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
			}
		}
	}

	for _, m := range remounts {
		if err := c.checkRemount(ctx, m); err != nil && !errors.Is(err, incus.ErrUnsupported) {
			return fmt.Errorf("service %q: %w", m.service, err)
		}
	}

	c.warnOfLeftFolders()
	c.warnOfLeftReplicas()
	c.warnOfLeftVolumes()
	return c.checkParts(ctx)
}

func (c *checker) checkRemount(ctx context.Context, m remount) error {
	if m.to.inStack() && !c.isImported(m.to.volume) {
		if err := c.checkHome(m.service, m.before, m.to.volume); err != nil {
			return err
		}
	}
	switch {
	case m.to.shared:
		return c.checkToShared(ctx, m)
	case m.from.shared && m.dropped:
		return c.checkDroppedShared(ctx, m)
	case m.from.volume.ReadOnly && !m.from.shared:
		if m.from.onServer() && m.to.inStack() && !c.isImported(m.to.volume) {
			c.found.warnings.Addf("Folder is no longer mounted", "in service %s, %s becomes %s, which doesn't get the files of %s.",
				m.service, m.at, m.to, m.from)
		}
		return nil
	case m.dropped:
		return c.checkDropped(ctx, m)
	case m.to.onServer():
		return c.checkToFolder(ctx, m)
	case m.to.share != "":
		c.found.warnings.Addf("Data is not copied to the folder", "in service %s, %s becomes %s, and has the data of %s now. "+
			"Copy that data there before the apply, while the service is stopped.", m.service, m.at, m.to, m.from)
		return nil
	case !m.to.inStack(): // the user has filled an external volume
		return nil
	case !m.from.inStack():
		return c.checkFromOutside(ctx, m)
	case c.isImported(m.to.volume):
		return nil
	}
	data, err := c.server.findData(ctx, m.from)
	if err != nil || data == "" {
		return err
	}
	found, err := c.server.findData(ctx, m.to)
	if have, _ := c.stored(m.to.holder()); found != "" && len(have.UsedBy) == 0 {
		c.found.warnings.Addf("Data is not copied to the volume", "in service %s, %s gets the files that %s has now, and no longer those of %s. "+
			"If it is not a current copy, copy the data first.", m.service, m.at, m.to, m.from)
	}
	if err != nil || found != "" || c.server.brings(ctx, c.treeOf(m.from), m.from.folder, m.to, data) {
		return err
	}
	return emptiedError(m, data, c.stepsToKeep(m))
}

// checkDropped returns an error if a VOLUME with data would become a folder of the root disk.
func (c *checker) checkDropped(ctx context.Context, m remount) error {
	data, err := c.server.findData(ctx, m.from)
	if err != nil || data == "" {
		return err
	}
	if c.isOfReplica(m.from) {
		return emptiedError(m, data, "keep the previous image, because the new one has no VOLUME there")
	}
	return emptiedError(m, data, nameSteps(m))
}

func (c *checker) isImported(v renderer.Volume) bool {
	return slices.ContainsFunc(c.deployment.Imports, func(i deploy.Import) bool { return i.Volume.Common.Name() == v.Common.Name() })
}

// brings reports whether a local file gives a place the content that a file has in another place. The user has then carried the data over.
func (r reader) brings(ctx context.Context, from incus.FileTree, folder string, to place, data string) bool {
	found, _ := r.files.FindFiles(ctx, from, []string{data})
	target := path.Join(to.folder, strings.TrimPrefix(data, folder))
	return found[data] != nil && slices.ContainsFunc(to.volume.Common.Files, func(f renderer.File) bool {
		return f.Path == target && volume.Untouched(*found[data], f.Digest())
	})
}

// findData returns a file that is not as the provider has copied it there; empty for none.
func (r reader) findData(ctx context.Context, at place) (string, error) {
	name := at.volume.Common.Name()
	if _, exists := r.stored(name); !exists {
		return "", nil
	}

	copied := r.copiedTo(name)
	var ours []string
	data, err := r.files.FindAnyFile(ctx, r.treeOf(at), at.folder, func(path string) bool {
		ours = append(ours, path)
		return copied[path] == ""
	})
	if err != nil || data != "" || len(ours) == 0 {
		return data, err
	}

	found, err := r.files.FindFiles(ctx, r.treeOf(at), ours)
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
func (b blueprint) isOfReplica(p place) bool { return p.volume.Common.Owner != b.Input.Name }

// stepsToKeep says how the new place of a remount gets the data.
func (f facts) stepsToKeep(m remount) string {
	whole := m.from.folder == "/" && m.to.folder == "/"
	switch {
	case m.from.volume.IsFile(), m.to.volume.IsFile():
		return "copy the file from the running service to its new place beside the Compose file, with `homelabops cp`"
	case whole && (f.isOfReplica(m.from) || f.isOfReplica(m.to)):
		return f.copySteps(m)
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
func (f facts) copySteps(m remount) string {
	from, _ := f.stored(m.from.holder())
	to := m.to.volume.Common
	tags := map[string]string{app.KeyStack: to.Owner, app.KeyVolume: to.Key, app.KeyApp: "", app.KeyReplica: ""}
	if f.isOfReplica(m.to) {
		tags = map[string]string{app.KeyStack: "", app.KeyVolume: m.to.volume.Name, app.KeyApp: to.Owner, app.KeyReplica: m.replica}
	}
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		pairs = append(pairs, key+"="+tags[key])
	}

	target, copyTarget := "", ""
	if from.Node != "" && f.OnCluster() {
		target = " --target " + from.Node
		copyTarget = target + " --destination-target " + from.Node
	}
	first := ""
	if _, exists := f.stored(to.Name()); exists {
		first = "delete the empty volume " + to.Name() + ", "
	}
	return fmt.Sprintf("undo the change of the replicas or the name. With several replicas, each has its own volume for a VOLUME of the image. "+
		"To copy the data instead, stop the service, %srun `incus storage volume copy %s/%s %[2]s/%[4]s --volume-only%[5]s` and "+
		"`incus storage volume set %[2]s %[4]s %[6]s%[7]s`, and apply again",
		first, from.Pool, from.Name, to.Name(), copyTarget, strings.Join(pairs, " "), target)
}

// warnOfLeftReplicas names the own volumes of the replicas that are removed. Change.Notices has the common volumes.
func (c *checker) warnOfLeftReplicas() {
	for _, s := range c.change.Services {
		var names []string
		for _, have := range c.past.Volumes {
			key := have.Config[app.KeyReplica]
			if have.Config[app.KeyApp] == s.Want.App.Name && key != "" && c.losesReplica(s, key) {
				names = append(names, have.Name)
			}
		}
		if len(names) > 0 {
			c.found.warnings.Addf(volume.Kept, "service %s loses the replicas with the volumes %s. "+
				"These are kept with their data, which no other replica gets.", s.Name, inventory.Joined(names))
		}
	}
}

// losesReplica reports whether a change leaves out a replica that has volumes. Its instance may be gone already, as after an interrupted destroy.
func (p present) losesReplica(s ServiceChange, key string) bool {
	isIt := func(replica app.Replica) bool { return replica.Key == key }
	if slices.ContainsFunc(s.Want.ReplicaList(), isIt) {
		return false
	}

	now := p.now[s.Want.App.Name]
	if now == nil || now.Seen.First() == nil {
		return true
	}
	former, _ := now.Config()
	return now.Seen.Replicas[key] != nil || slices.ContainsFunc(former.ReplicaList(), isIt)
}

// warnOfLeftVolumes names the volumes of an earlier stack that a new one doesn't mount. A restore names its own.
func (c *checker) warnOfLeftVolumes() {
	if c.change.prior != nil || c.change.isRestored || len(c.unread) > 0 {
		return
	}

	left := maps.Clone(c.volumes)
	maps.DeleteFunc(left, func(name string, _ volume.Stored) bool { return c.written[name] != "" })
	if len(left) > 0 {
		c.found.warnings.Addf("Existing data is not used", "an earlier stack of this name has left the volumes %s, which no service mounts. "+
			"Mount them, or delete them if you don't need their data.", inventory.Joined(slices.Sorted(maps.Keys(left))))
	}
}
