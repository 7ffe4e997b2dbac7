package incus

import (
	"context"
	"strings"

	"github.com/pkg/sftp"
)

// VolumeHelper starts a container on a member whose root folder is a volume. It returns the container's name, and a function that deletes it.
type VolumeHelper func(ctx context.Context, member, pool, volume string) (instance string, deleteHelper func(), err error)

// WithVolumeHelper returns a client that reaches the files of a volume even if several members have one of that name. Incus 7.0.2 refuses that,
// whatever the target is.
func (c *Client) WithVolumeHelper(helper VolumeHelper) *Client {
	copied := *c
	copied.helper = helper
	return &copied
}

// needsHelper reports whether a request for the files of a volume has failed for that reason.
func (c *Client) needsHelper(err error) bool {
	return err != nil && c.helper != nil && c.target != "" && strings.Contains(err.Error(), "More than one cluster member has a volume named")
}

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
