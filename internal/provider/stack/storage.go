package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	tfpath "github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// This file has the argument volumes.

type storageModel struct {
	Size       types.String `tfsdk:"size"`
	Pool       types.String `tfsdk:"pool"`
	ImportFrom types.String `tfsdk:"import_from"`
}

// storage is an element of the argument.
type storage struct{ written, size, pool, from string }

func volumesAttribute() schema.Attribute {
	return schema.MapNestedAttribute{
		Optional:            true,
		MarkdownDescription: "Settings of volumes: of a named one by its key (`db`), of a relative folder (`./data`), or of any other (`web:/uploads`).",
		NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
			"size": schema.StringAttribute{
				Optional: true, Validators: argument.IsSize, MarkdownDescription: "Size, such as `500GiB`. It grows without downtime, and can't shrink.",
			},
			"pool": text("Storage pool in which the volume is created. Defaults to `storage_pool`."),
			"import_from": text("[Fills the volume](../guides/move-from-docker.md) if it doesn't exist yet: from the absolute path of a folder on the " +
				"Incus server, or from a local file that ends with `.tar`, `.tar.gz` or `.tgz`."),
		}},
	}
}

func (m *model) imports() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(entriesOf(m.Volumes))), func(e entry) bool { return !e["import_from"].IsNull() })
}

func (d *draft) readStorage(ctx context.Context) {
	d.storage = map[string]storage{}
	elements := d.model.Volumes.Elements()
	for _, name := range slices.Sorted(maps.Keys(elements)) {
		var one storageModel
		at, key := tfpath.Root("volumes").AtMapKey(name), compose.KeyOf(name)
		if object, _ := elements[name].(types.Object); !d.Given("volumes", object) || !d.Fields(ctx, at, object, &one) {
			continue
		}
		s := storage{name, one.Size.ValueString(), one.Pool.ValueString(), one.ImportFrom.ValueString()}
		if other, twice := d.storage[key]; twice {
			d.Refuse(at, "Invalid volume", "%q and %q are the same volume. Remove one of the two.", other.written, name)
		}
		d.storage[key] = s
		if s.from == "" {
			continue
		}
		if !deploy.IsArchive(s.from) && (!path.IsAbs(s.from) || path.Clean(s.from) == "/") {
			d.Refuse(at.AtName("import_from"), "Invalid volume", "import_from is %q. Write the absolute path of a folder on the Incus server, "+
				"or the path of a local file that ends with .tar, .tar.gz or .tgz.", s.from)
		}
		d.input.Imported = append(d.input.Imported, key)
	}
}

// store applies the argument to the volumes of an App, and gives them the keys under which they exist.
func (d *draft) store(a *renderer.App) {
	for n, v := range a.Volumes {
		if v.Common == nil {
			continue
		}
		own, settings := *v.Common, d.storage[v.Common.Key]
		own.Key, own.Pool = d.keys.keyOf(own, d.project), settings.pool
		a.Volumes[n].Common, a.Volumes[n].Size = &own, settings.size
		d.keys.written[own.Name()] = v.Common.Key
	}
}

// storageOf returns the settings of a volume that has been through store.
func (d *draft) storageOf(v renderer.Volume) storage {
	return d.storage[d.keys.written[v.Common.Name()]]
}

// planStorage sets the imports, and tells the user what each new volume starts with.
func (l *live) planStorage() error {
	mounted := map[string]renderer.Volume{}
	for _, want := range l.stack.Services {
		for _, v := range want.App.Volumes {
			if v.Common != nil && want.Replicas.Count > 0 && (!v.ReadOnly || !l.isWritten(v.Common.Name())) {
				mounted[l.keys.written[v.Common.Name()]] = v
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(l.storage)) {
		if mounted[key].Common == nil && len(l.unread) == 0 {
			return fmt.Errorf("%w: volumes has %q, but the stack has no such volume. It has: %s", inventory.ErrRefused, l.storage[key].written,
				strings.Join(each(slices.Sorted(maps.Keys(mounted)), func(key string) string { return cmp.Or(l.project.Folders[key], key) }), ", "))
		}
	}
	for name := range l.volumes {
		if l.isMounted(name) || l.project.Mounts(name) { // an apply may have been killed after its commit
			l.tagVolume(name, app.KeyImporting, "")
		}
	}
	for _, key := range slices.Sorted(maps.Keys(mounted)) {
		if err := l.planVolume(mounted[key], l.project.Folders[key]); err != nil {
			return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
		}
	}
	return nil
}

const whereData = "Folders and volumes"

// planVolume is planStorage for one volume. folder is the relative path for which it stands, if any.
func (l *live) planVolume(v renderer.Volume, folder string) error {
	name, s := v.Common.Name(), l.storageOf(v)
	switch have, exists := l.volumes[name]; {
	case exists && s.pool != "" && s.pool != have.Pool:
		return fmt.Errorf("volume %s is in pool %q, and stays there. To move it, destroy the stack, which keeps its volumes, "+
			"run `incus storage volume move %[2]s/%[1]s %[3]s/%[1]s`, and apply again", name, have.Pool, s.pool)
	case have.Config[app.KeyRestoring] != "":
	case s.from != "" && l.isUnfinished(name), s.from != "" && !exists && l.writesTo(s.from, name):
		l.importStopped(deploy.Import{Volume: v, From: s.from, Exists: exists}, s.written)
	case l.isUnfinished(name):
		l.warn("Import is unfinished", "volume %s has what the import of a failed update has copied, which may be outdated or incomplete. "+
			"To copy again, set import_from. To start empty, give the volume another name.", name)
	case exists && s.from != "" && (l.keys.kept[name] || !strings.HasPrefix(have.Config[app.KeyImported], "from "+s.from+" at ")):
		l.warn("Nothing is imported", "volume %s exists, so %s is not read. Its last import: %s. To import, destroy the stack, and rename the volume "+
			"with `incus storage volume rename %s %[1]s old-%[1]s`.", name, s.from, cmp.Or(have.Config[app.KeyImported], "none"), have.Pool)
	case exists && folder != "" && l.keys.kept[name]:
		l.warn(whereData, "%s is the existing volume %s, not a folder of the server.", folder, name)
	case exists, l.backup.Restores() && l.now.empty() && len(l.volumes) == 0:
	case s.from != "":
		if info, err := os.Stat(s.from); deploy.IsArchive(s.from) && (err != nil || !info.Mode().IsRegular()) {
			return fmt.Errorf("import_from of %q is %s, but the machine that runs Terraform has no such file", s.written, s.from)
		}
		l.stack.Imports = append(l.stack.Imports, deploy.Import{Volume: v, From: s.from})
		l.warn(whereData, "%s is the new volume %s, and gets only a copy of %s. Stop all that uses the source before the apply.", s.written, name, s.from)
	case folder != "" && len(v.Common.Files) == 0:
		l.warn(whereData, "%s is the new volume %s, and starts empty. To use a folder of the server, write its absolute path. "+
			"To bring data in, set import_from in `volumes`.", folder, name)
	case folder != "":
		l.warn(whereData, "%s is the new volume %s, and gets a copy of its files (%d). Nothing is copied back.", folder, name, len(v.Common.Files))
	}
	return nil
}
