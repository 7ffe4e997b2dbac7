package stack

import (
	"context"
	"maps"
	"path"
	"slices"

	tfpath "github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file defines and reads the argument `volumes`, and reads adopt_folders. An adopted folder is a folder on the server whose bind mounts are
// replaced with volumes that start with a copy of its contents.

// volumeModel is one element of the argument `volumes`.
type volumeModel struct {
	Size       types.String `tfsdk:"size"`
	Pool       types.String `tfsdk:"pool"`
	ImportFrom types.String `tfsdk:"import_from"`
	Shared     types.String `tfsdk:"shared"`
	Local      types.String `tfsdk:"local"`
	ShareSafe  types.String `tfsdk:"share_safe"`
	AcceptData types.String `tfsdk:"accept_data"`
}

func volumesAttribute() schema.Attribute {
	return schema.MapNestedAttribute{
		Optional: true,
		MarkdownDescription: "Settings of volumes: of a named one by its key (`db`), of a relative or an adopted folder by its path (`./data`), " +
			"or of any other (`web:/uploads`).",
		NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
			"size": schema.StringAttribute{
				Optional: true, Validators: argument.IsSize, MarkdownDescription: "Size, such as `500GiB`. It grows without downtime, and can't shrink.",
			},
			"pool":       optionalString("Storage pool in which the volume is created. Defaults to `storage_pool`."),
			"local":      optionalString("Why the volume must stay out of `shared_storage`. Its services then run on the node with the local volumes."),
			"shared":     optionalString("Why the volume may be in [`shared_storage`](../guides/storage.md#shared-storage), where rollbacks don't restore it."),
			"share_safe": optionalString("Why [several instances](../guides/replicas.md#replicas-that-share-data) may write to the volume."),
			"accept_data": optionalString(
				"Uses a folder in `shared_storage` that has [another mark](../guides/storage.md#whose-data-a-folder-has) than the stack " +
					"expects. The refusal gives the value."),
			"import_from": optionalString(
				"[Fills the volume](../guides/move-from-docker.md) if it doesn't exist yet: from the absolute path of a folder on the " +
					"Incus server, from a local file that ends with `.tar`, `.tar.gz` or `.tgz`, or with `docker` from the same volume in Docker."),
		}},
	}
}

// importsData reports whether the configuration copies existing data into volumes, with adopt_folders or import_from.
func (m *model) importsData() bool {
	hasSource := func(e entry) bool { return !e["import_from"].IsNull() }
	return !m.AdoptFolders.IsNull() || slices.ContainsFunc(slices.Collect(maps.Values(entriesOf(m.Volumes))), hasSource)
}

// readVolumes validates the argument `volumes` and stores the settings by normalized key. Two spellings of the same key are an error.
func (d *argumentReader) readVolumes(ctx context.Context) {
	d.VolumeSettings = map[string]stack.Storage{}
	d.Input.ShareSafe = map[string]string{}
	elements := d.config.Volumes.Elements()
	for _, name := range slices.Sorted(maps.Keys(elements)) {
		var settings volumeModel
		at, key := tfpath.Root("volumes").AtMapKey(name), compose.KeyOf(name)
		if object, _ := elements[name].(types.Object); !d.IsObjectSet("volumes", object) || !d.DecodeFields(ctx, at, object, &settings) {
			continue
		}

		s := stack.Storage{UserKey: name, Size: settings.Size.ValueString(), Pool: settings.Pool.ValueString(), ImportFrom: settings.ImportFrom.ValueString()}
		s.LocalReason = settings.Local.ValueString()
		s.SharedReason = settings.Shared.ValueString()
		s.AcceptData = settings.AcceptData.ValueString()
		d.Input.ShareSafe[key] = settings.ShareSafe.ValueString()
		if other, duplicate := d.VolumeSettings[key]; duplicate {
			d.Refuse(at, "Invalid volume", "%q and %q are the same volume. Remove one of the two.", other.UserKey, name)
		}
		d.VolumeSettings[key] = s

		if s.ImportFrom == "" {
			continue
		}
		isServerFolder := path.IsAbs(s.ImportFrom) && path.Clean(s.ImportFrom) != "/"
		if s.ImportFrom != stack.FromDocker && !deploy.IsArchive(s.ImportFrom) && !isServerFolder {
			d.Refuse(at.AtName("import_from"), "Invalid volume", "import_from is %q. Write the absolute path of a folder on the Incus server, "+
				"the path of a local file that ends with .tar, .tar.gz or .tgz, or \"docker\".", s.ImportFrom)
		}
		d.Input.ImportedKeys = append(d.Input.ImportedKeys, key)
	}
}

// readAdoptFolders validates the argument adopt_folders and stores the folders in d.Input.
func (d *argumentReader) readAdoptFolders() {
	for _, folder := range d.List("adopt_folders", d.config.AdoptFolders) {
		// ServerDataPath classifies an Incus disk device, so describe the folder as one. isData is false for a relative path and for system folders.
		_, isData := app.ServerDataPath(map[string]string{"type": "disk", "source": path.Clean(folder)})
		if !isData || path.Clean(folder) == "/" {
			d.Refuse(tfpath.Root("adopt_folders"), "Invalid folder", "adopt_folders has %q. "+
				"Write the absolute path of a folder with data, such as /srv/appdata. "+
				"The folders of the system, such as /etc and /run, can't become volumes.", folder)
		}
		d.Input.AdoptFolders = append(d.Input.AdoptFolders, path.Clean(folder))
	}
}
