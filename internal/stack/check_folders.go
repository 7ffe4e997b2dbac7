package stack

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file has the remounts from and to folders of the server.

// findOutside is findData for a place that only the old instance shows. If that can't tell, it returns the path itself.
func (r reader) findOutside(ctx context.Context, m remount) string {
	old := m.old.First()
	if old == nil || !old.Running() || old.Frozen() {
		return m.at
	}
	found, err := r.files.FindAnyFile(ctx, incus.FileTree{Instance: old.Name}, m.at, func(name string) bool {
		at, _ := placeOf(m.before, name)
		return at.volume.Path == m.from.volume.Path
	})
	if err != nil {
		return m.at
	}
	return found
}

// leavesData reports whether the former place of a remount may have data.
func (r reader) leavesData(ctx context.Context, m remount) (bool, error) {
	if !m.from.inStack() {
		return r.findOutside(ctx, m) != "", nil
	}
	data, err := r.findData(ctx, m.from)
	return err == nil && data != "", err
}

// checkFromOutside returns an error if a volume of the stack takes the place of a folder or an external volume, and doesn't get its data.
func (c *checker) checkFromOutside(ctx context.Context, m remount) error {
	name, source := m.to.holder(), c.storageOf(m.to.volume).From
	if c.isImported(m.to.volume) {
		misplaced := m.from.onServer() && overlap(path.Clean(source), m.from.folder) && path.Join(source, m.to.folder) != m.from.folder
		if !misplaced {
			return nil
		}
		return m.refusal(fmt.Sprintf("would get %s, but has %s now", path.Join(source, m.to.folder), m.from.folder), c.importSteps(m))
	}
	data := c.server.findOutside(ctx, m)
	if data == "" {
		return nil
	}
	have, exists := c.volumes[name]
	if exists && !c.isMounted(name) && !c.isUnfinished(have) {
		return m.refusal(fmt.Sprintf("would get the earlier data of volume %s, but has the data of %s now", name, m.from),
			fmt.Sprintf("run `incus storage volume rename %s %s old-%[2]s`, and fill the new volume with import_from", have.Pool, name))
	}
	found, err := c.server.findData(ctx, m.to)
	if filled := found != "" && !c.isUnfinished(have); err != nil || filled {
		return err
	}
	if old := m.old.First(); old != nil && c.server.brings(ctx, incus.FileTree{Instance: old.Name}, m.at, m.to, data) {
		return nil
	}
	return m.refusal("would be empty, but has the data of "+m.from.String()+" now", c.importSteps(m))
}

// importSteps says how a volume gets the data of a remount.
func (f facts) importSteps(m remount) string {
	key := f.written[m.to.holder()]
	source, fits := strings.CutSuffix(m.from.folder, strings.TrimSuffix(m.to.folder, "/"))
	have, exists := f.volumes[m.to.holder()]
	switch {
	case m.to.volume.IsFile():
		return "copy the file from the running service to its new place beside the Compose file, with `homelabops cp`"
	case !m.from.onServer():
		return "stop the service, pack that data into a tar file, and set import_from in `volumes` to that file"
	case !fits, source == "", exists && !f.isUnfinished(have):
		return fmt.Sprintf("mount a new volume at %s, and set its import_from in `volumes` to %q", m.at, m.from.folder)
	}
	return fmt.Sprintf("set volumes = { %q = { import_from = %q } }. The apply then stops the stack, and copies the folder",
		f.asWritten(key), source)
}

// checkToFolder makes the apply check that a folder which takes the place of data has files. A plan can't look at the server's folders.
func (c *checker) checkToFolder(ctx context.Context, m remount) error {
	if has, err := c.server.leavesData(ctx, m); !has {
		return err
	}
	c.found.warnings.Addf("Data is not copied to the folder", "in service %s, %s becomes %s, and has the data of %s now. "+
		"Copy that data there before the apply, while the service is stopped. The apply refuses an empty folder.", m.service, m.at, m.to, m.from)
	refusal := m.refusal(fmt.Sprintf("has the data of %s now, but %s has no files", m.from, m.to), "stop the service, copy the data there, and apply again")
	c.found.folders = append(c.found.folders, deploy.Folder{Path: m.to.folder, Refusal: fmt.Errorf("service %q: %w", m.service, refusal)})
	return nil
}

// warnOfLeftFolders names the folders whose data no service gets any more.
func (c *checker) warnOfLeftFolders() {
	left := map[string]bool{}
	for _, folder := range c.writtenFolders() {
		left[folder] = true
	}
	var used []string
	for _, i := range c.deployment.Imports {
		used = append(used, path.Clean(i.From))
	}
	for _, s := range c.change.Services {
		for _, top := range mountsOf(s.Want.App) {
			if top.onServer() {
				used = append(used, top.folder)
			}
		}
	}
	for _, folder := range slices.Sorted(maps.Keys(left)) {
		if !slices.ContainsFunc(used, func(other string) bool { return within(folder, other) }) {
			c.found.warnings.Addf("Folder is no longer mounted",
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
