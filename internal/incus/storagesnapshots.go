package incus

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"path"
	"time"
)

// StorageVolumeSnapshot is a snapshot of a custom volume.
type StorageVolumeSnapshot struct {
	Name        string            `json:"name"` // without the volume's name
	Description string            `json:"description"`
	Config      map[string]string `json:"config"` // the volume's configuration at that time
	CreatedAt   time.Time         `json:"created_at"`
	ExpiresAt   time.Time         `json:"expires_at"` // zero for never
}

// GetStoragePoolVolumeSnapshots lists the snapshots of a custom volume. In a cluster, the list is empty if the member selected with
// UseTarget doesn't have the volume.
//
// For a list with details, Incus 7.0 reads all instances again for each snapshot. So this lists only the names, and reads each snapshot.
func (c *Client) GetStoragePoolVolumeSnapshots(ctx context.Context, pool, volume string) ([]StorageVolumeSnapshot, error) {
	links, err := sharedList[string](ctx, c, call{path: volumesPath(pool, volume, "snapshots"), target: true})
	if err != nil {
		return nil, err
	}

	var all []StorageVolumeSnapshot
	for _, link := range links {
		name := path.Base(link) // Incus doesn't escape these links
		var snapshot StorageVolumeSnapshot
		_, err := c.get(ctx, call{path: volumesPath(pool, volume, "snapshots", name), target: true, shared: true}, &snapshot)
		if errors.Is(err, ErrNotFound) { // it has just been deleted
			continue
		}
		if err != nil {
			return nil, err
		}
		snapshot.Name = name
		all = append(all, snapshot)
	}
	return all, nil
}

// CreateStoragePoolVolumeSnapshot creates a snapshot of a custom volume, even while instances write to it. It returns
// ErrAlreadyExists if the name is taken. The snapshot never expires, even if the volume has snapshots.expiry.
func (c *Client) CreateStoragePoolVolumeSnapshot(ctx context.Context, pool, volume, name string) (Operation, error) {
	body := map[string]any{"name": name, "expires_at": time.Time{}}
	return c.begin(ctx, call{method: http.MethodPost, path: volumesPath(pool, volume, "snapshots"), body: body, target: true})
}

// KeepStoragePoolVolumeSnapshot removes the expiry date of a snapshot.
func (c *Client) KeepStoragePoolVolumeSnapshot(ctx context.Context, pool, volume, name string) error {
	body := map[string]any{"expires_at": time.Time{}}
	return c.write(ctx, call{method: http.MethodPatch, path: volumesPath(pool, volume, "snapshots", name), body: body, target: true})
}

// DescribeStoragePoolVolumeSnapshot sets the description of a snapshot, and removes its expiry date. Its configuration can't be changed.
func (c *Client) DescribeStoragePoolVolumeSnapshot(ctx context.Context, pool, volume, name, description string) error {
	body := map[string]any{"description": description, "expires_at": time.Time{}}
	return c.write(ctx, call{method: http.MethodPatch, path: volumesPath(pool, volume, "snapshots", name), body: body, target: true})
}

// RestoreStoragePoolVolumeSnapshot restores the content of a custom volume and waits until the restore is complete.
// Description and configuration don't change. It returns ErrInUse if a running instance uses the volume, and
// ErrNotFound if the snapshot doesn't exist.
//
// Some storage drivers (dir, rbd) copy all data, which may take hours. There is no timeout except ctx.
//
// The restored files have the wrong owners if the snapshot was taken before any instance had started with the volume attached.
func (c *Client) RestoreStoragePoolVolumeSnapshot(ctx context.Context, pool, volume, snapshot string) error {
	// First check that the snapshot exists. Otherwise, the restore would fail with an error of the storage driver instead of 404.
	var found StorageVolumeSnapshot
	if _, err := c.get(ctx, call{path: volumesPath(pool, volume, "snapshots", snapshot), target: true}, &found); err != nil {
		return err
	}
	have, _, err := c.GetStoragePoolVolume(ctx, pool, volume)
	if err != nil {
		return err
	}
	body := map[string]any{"restore": snapshot}
	// Incus 6.0 and 7.0 restore the owners of the files, but not the map that says how they are shifted.
	if then := found.Config[LastIDMapKey]; then != have.Config[LastIDMapKey] || found.Config[ShiftedKey] != have.Config[ShiftedKey] {
		config := map[string]string{}
		maps.Copy(config, have.Config)
		config[LastIDMapKey] = then
		config[ShiftedKey] = found.Config[ShiftedKey]
		if config[ShiftedKey] == "" {
			delete(config, ShiftedKey)
		}
		body["config"], body["description"] = config, have.Description
	}
	return c.write(ctx, call{method: http.MethodPut, path: volumesPath(pool, volume), body: body, target: true, noTimeout: true})
}

// GetAllStoragePoolVolumeSnapshots lists the snapshots of all custom volumes of a pool, in all projects that the client can access.
func (c *Client) GetAllStoragePoolVolumeSnapshots(ctx context.Context, pool string) ([]StorageVolumeSnapshot, error) {
	links, err := c.getVolumeLinks(ctx, call{path: volumesPath(pool), query: url.Values{"all-projects": {"true"}}, global: true})
	if err != nil {
		return nil, err
	}
	var all []StorageVolumeSnapshot
	for _, link := range links {
		at := c.UseProject(link.project)
		if link.member != "" && link.member != "none" {
			at = at.UseTarget(link.member)
		}
		snapshots, err := at.GetStoragePoolVolumeSnapshots(ctx, pool, link.name)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, err
		}
		all = append(all, snapshots...)
	}
	return all, nil
}

// DeleteStoragePoolVolumeSnapshot deletes a snapshot of a custom volume.
func (c *Client) DeleteStoragePoolVolumeSnapshot(ctx context.Context, pool, volume, snapshot string) (Operation, error) {
	return c.begin(ctx, call{method: http.MethodDelete, path: volumesPath(pool, volume, "snapshots", snapshot), target: true})
}

// RenameStoragePoolVolumeSnapshot renames a snapshot of a custom volume.
func (c *Client) RenameStoragePoolVolumeSnapshot(ctx context.Context, pool, volume, snapshot, name string) (Operation, error) {
	body := map[string]string{"name": name}
	return c.begin(ctx, call{method: http.MethodPost, path: volumesPath(pool, volume, "snapshots", snapshot), body: body, target: true})
}
