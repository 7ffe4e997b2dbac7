package incus

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
)

// StorageVolumeSource identifies the volume to copy from.
type StorageVolumeSource struct {
	Pool       string
	Name       string
	Location   string // cluster member that has the volume; empty if all members share the pool
	Project    string // project of the source; empty for the client's project
	VolumeOnly bool   // without snapshots
	Refresh    bool   // the copy exists, and gets only what differs; see ForgetRecentFiles
}

// volumeSource is the wire format of StorageVolumeSource.
type volumeSource struct {
	Type       string `json:"type"` // "copy" or "migration"
	Name       string `json:"name,omitempty"`
	Pool       string `json:"pool,omitempty"`
	Project    string `json:"project,omitempty"`
	VolumeOnly bool   `json:"volume_only,omitempty"`
	Refresh    bool   `json:"refresh,omitempty"`

	Mode        string            `json:"mode,omitempty"`
	Operation   string            `json:"operation,omitempty"`
	Certificate string            `json:"certificate,omitempty"`
	Secrets     map[string]string `json:"secrets,omitempty"`
}

// volumeCopyPost is a request to copy a volume. If Config is nil, the copy gets the source's configuration.
type volumeCopyPost struct {
	Name        string            `json:"name"`
	Type        string            `json:"type"`
	ContentType string            `json:"content_type,omitempty"`
	Description string            `json:"description,omitempty"`
	Config      map[string]string `json:"config,omitempty"`
	Source      volumeSource      `json:"source"`
}

// CopyStoragePoolVolume copies a custom volume and its snapshots, possibly from another pool. It returns ErrAlreadyExists if the
// name is taken. In a cluster, the caller must select the destination member with UseTarget.
//
// volume.Description and volume.Config default to the source's. If volume.Config is set, it must include the source's volatile.idmap
// keys, or the files get the wrong owners.
//
// The new volume and its configuration are visible before the copy is complete. If the server crashes, an incomplete volume remains.
// A copy can't be cancelled.
//
// Don't delete the new volume while GetOperations shows a running copy: Incus 6.0.4 keeps copying. The btrfs driver then leaves
// orphaned files. The dir driver, when the copy ends, deletes any volume that has since been created with the same name.
//
// If the source is in use, the copy may contain incomplete writes, like a disk after a power failure.
func (c *Client) CopyStoragePoolVolume(ctx context.Context, pool string, source StorageVolumeSource, volume StorageVolume) (Operation, error) {
	post := volumeCopyPost{Name: volume.Name, Type: customVolume, Description: volume.Description, Config: volume.Config}
	k := call{method: http.MethodPost, path: volumesPath(pool), target: true}
	if err := c.requireTarget(ctx, k, volume.Name); err != nil {
		return nil, err
	}
	if source.Location != "" && source.Location != noMember && source.Location != c.target {
		return c.pullVolume(ctx, k, source, post)
	}
	post.Source = volumeSource{Type: "copy", Name: source.Name, Pool: source.Pool, VolumeOnly: source.VolumeOnly, Refresh: source.Refresh}
	if source.Project != c.project {
		post.Source.Project = source.Project
	}
	k.body = post
	return c.begin(ctx, k)
}

// pullVolume copies a volume from another cluster member. It starts a migration on the source's member, and the
// target member then pulls the volume. A normal copy between members only works in the default project (Incus 6.0).
func (c *Client) pullVolume(ctx context.Context, k call, source StorageVolumeSource, post volumeCopyPost) (Operation, error) {
	from := c.UseTarget(source.Location)
	if source.Project != "" {
		from = from.UseProject(source.Project)
	}
	volume, _, err := from.GetStoragePoolVolume(ctx, source.Pool, source.Name)
	if err != nil {
		return nil, err
	}
	member, err := c.GetClusterMember(ctx, source.Location)
	if err != nil {
		return nil, err
	}
	server, err := c.GetServer(ctx)
	if err != nil {
		return nil, err
	}
	offer := call{method: http.MethodPost, path: volumesPath(source.Pool, source.Name), target: true, body: map[string]any{"name": source.Name, "migration": true, "volume_only": source.VolumeOnly}}
	offered, err := from.start(ctx, offer)
	if err != nil {
		return nil, err
	}
	post.ContentType, post.Description = volume.ContentType, cmp.Or(post.Description, volume.Description)
	if post.Config == nil {
		post.Config = volume.Config
	}
	post.Source = volumeSource{
		Type: "migration", Mode: "pull", Operation: member.URL + apiPath("operations", offered.ID()), Certificate: server.Environment.Certificate,
		VolumeOnly: source.VolumeOnly, Refresh: source.Refresh,
	}
	if err := json.Unmarshal(offered.state.Metadata, &post.Source.Secrets); err != nil {
		return nil, fmt.Errorf("could not copy volume %s of pool %s: invalid migration secrets in the server's response: %w", source.Name, source.Pool, err)
	}
	k.body = post
	return c.begin(ctx, k)
}
