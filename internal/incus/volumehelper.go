package incus

import (
	"context"
	"strings"

	"github.com/pkg/sftp"
)

// This file works around a limitation of Incus 7.0.2, which refuses access to a volume's files if several cluster members have a volume of that name,
// whatever the target is. The files are then accessed through a temporary helper container instead.

// VolumeHelper starts a container on a cluster member, with the given volume as its root folder. It returns the container's name, and a function that
// deletes the container.
type VolumeHelper func(ctx context.Context, member, pool, volume string) (instance string, deleteHelper func(), err error)

// WithVolumeHelper returns a copy of the client that falls back to helper if a volume's name is ambiguous.
func (c *Client) WithVolumeHelper(helper VolumeHelper) *Client {
	copied := *c
	copied.helper = helper
	return &copied
}

// needsHelper reports whether err says that a volume's name is ambiguous, and the client is able to use a helper instead.
func (c *Client) needsHelper(err error) bool {
	return err != nil && c.helper != nil && c.target != "" && strings.Contains(err.Error(), "More than one cluster member has a volume named")
}

// connectThroughHelper connects to a volume's files through a new helper. The returned function closes the connection and deletes the helper.
func (c *Client) connectThroughHelper(ctx context.Context, pool, volume string) (*sftp.Client, func(), error) {
	instance, deleteHelper, err := c.helper(ctx, c.target, pool, volume)
	if err != nil {
		return nil, nil, err
	}
	client, closeClient, err := c.connectFiles(ctx, call{path: apiPath("instances", instance, "sftp")})
	if err != nil {
		deleteHelper()
		return nil, nil, err
	}
	return client, func() {
		closeClient()
		deleteHelper()
	}, nil
}
