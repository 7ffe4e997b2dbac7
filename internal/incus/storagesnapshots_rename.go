package incus

import (
	"context"
	"net/http"
)

// RenameStoragePoolVolumeSnapshot renames a snapshot of a custom volume.
func (c *Client) RenameStoragePoolVolumeSnapshot(ctx context.Context, pool, volume, snapshot, name string) (Operation, error) {
	body := map[string]string{"name": name}
	return c.begin(ctx, call{method: http.MethodPost, path: volumesPath(pool, volume, "snapshots", snapshot), body: body, target: true})
}
