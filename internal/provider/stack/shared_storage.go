package stack

import (
	"context"
	"path"
	"regexp"
	"strings"
	"unicode"

	tfpath "github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

type sharedStorageModel struct {
	NFS  types.String `tfsdk:"nfs"`
	Path types.String `tfsdk:"path"`
}

func sharedStorageAttribute() schema.Attribute {
	return schema.SingleNestedAttribute{
		Optional: true,
		MarkdownDescription: "[Storage that all nodes reach](../guides/storage.md#shared-storage), for the volumes of services that may run on any node. " +
			"On a single server, all volumes stay local.",
		Attributes: map[string]schema.Attribute{
			"nfs":  optionalString("Export on an NFS 4.1 server, such as `nas.lan:/export`. Set either `nfs` or `path`."),
			"path": optionalString("Folder at which each node has mounted the same storage, such as `/mnt/shared`."),
		},
	}
}

// nfsExport matches "host:/path" and captures the host and the path. The host may be an IPv6 address in brackets.
var nfsExport = regexp.MustCompile(`^(\w[\w.-]*|\[[0-9a-fA-F:]+\]):(/\PC*)$`)

// readSharedStorage validates the argument shared_storage, and sets d.SharedStorage to either an NFS export or the path of a folder.
func (d *argumentReader) readSharedStorage(ctx context.Context) {
	const name, invalid = "shared_storage", "Invalid shared storage"
	at := tfpath.Root(name)
	var m sharedStorageModel
	if !d.IsObjectSet(name, d.config.SharedStorage) || !d.DecodeFields(ctx, at, d.config.SharedStorage, &m) {
		return
	}

	export := nfsExport.FindStringSubmatch(m.NFS.ValueString())
	// ServerDataPath classifies an Incus disk device, so describe the path as one. isData is false for a relative path and for system folders such as /etc.
	folder, isData := app.ServerDataPath(map[string]string{"type": "disk", "source": path.Clean(m.Path.ValueString())})
	switch {
	case m.NFS.IsUnknown(), m.Path.IsUnknown(): // checked again when the values are known
	case m.NFS.IsNull() == m.Path.IsNull():
		d.Refuse(at, invalid, "Set either nfs or path.")
	case export != nil:
		host, exportedPath := export[1], export[2]
		d.SharedStorage = host + ":" + path.Clean(exportedPath)
	case !m.NFS.IsNull():
		d.Refuse(at.AtName("nfs"), invalid, `%s is not an export such as "nas.lan:/export".`, m.NFS)
	case !isData, folder == "/", strings.ContainsFunc(folder, unicode.IsControl):
		d.Refuse(at.AtName("path"), invalid, `%s is not the absolute path of a folder for data, such as "/mnt/shared".`, m.Path)
	default:
		d.SharedStorage = folder
	}
}
