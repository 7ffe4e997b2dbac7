package incus

import (
	"context"
	"net/http"
	"time"
)

// DiskRestoreExtension lets an instance return to the root disk of a snapshot, and keep its configuration.
const DiskRestoreExtension = "instance_snapshot_disk_only_restore"

// SnapshotInstanceDisk takes a snapshot for RestoreInstanceDisk. It returns ErrUnsupported if the server could not restore it.
func (c *Client) SnapshotInstanceDisk(ctx context.Context, instance, name string) (Operation, error) {
	if err := c.require(ctx, DiskRestoreExtension, "the restore of a root disk"); err != nil {
		return nil, err
	}
	return c.CreateInstanceSnapshot(ctx, instance, name)
}

// CreateInstanceSnapshot takes a snapshot that never expires.
func (c *Client) CreateInstanceSnapshot(ctx context.Context, instance, name string) (Operation, error) {
	body := map[string]any{"name": name, "expires_at": time.Time{}}
	return c.begin(ctx, call{method: http.MethodPost, path: apiPath("instances", instance, "snapshots"), body: body})
}

// RestoreInstanceDisk returns the root disk of a stopped instance to a snapshot. It returns ErrNotFound if that is missing.
func (c *Client) RestoreInstanceDisk(ctx context.Context, instance, name string) (Operation, error) {
	// The operation would report a missing snapshot like any other failure.
	if _, err := c.get(ctx, call{path: apiPath("instances", instance, "snapshots", name)}, &struct{}{}); err != nil {
		return nil, err
	}

	body := map[string]any{"restore": name, "disk_only": true}
	return c.begin(ctx, call{method: http.MethodPut, path: apiPath("instances", instance), body: body})
}

// DeleteInstanceSnapshot deletes a snapshot of an instance.
func (c *Client) DeleteInstanceSnapshot(ctx context.Context, instance, name string) (Operation, error) {
	return c.begin(ctx, call{method: http.MethodDelete, path: apiPath("instances", instance, "snapshots", name)})
}
