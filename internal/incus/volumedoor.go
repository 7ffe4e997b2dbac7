package incus

import (
	"context"
	"strings"

	"github.com/pkg/sftp"
)

// VolumeDoor starts a container on a member whose root folder is a volume. It returns the container's name, and a function that deletes it.
type VolumeDoor func(ctx context.Context, member, pool, volume string) (instance string, closeDoor func(), err error)

// WithVolumeDoor returns a client that reaches the files of a volume even if several members have one of that name. Incus 7.0.2 refuses that,
// whatever the target is.
func (c *Client) WithVolumeDoor(door VolumeDoor) *Client {
	copied := *c
	copied.door = door
	return &copied
}

// needsDoor reports whether a request for the files of a volume has failed for that reason.
func (c *Client) needsDoor(err error) bool {
	return err != nil && c.door != nil && c.target != "" && strings.Contains(err.Error(), "More than one cluster member has a volume named")
}

func (c *Client) connectThroughDoor(ctx context.Context, pool, volume string) (*sftp.Client, func(), error) {
	instance, closeDoor, err := c.door(ctx, c.target, pool, volume)
	if err != nil {
		return nil, nil, err
	}
	client, closeClient, err := c.connectFiles(ctx, call{path: apiPath("instances", instance, "sftp")})
	if err != nil {
		closeDoor()
		return nil, nil, err
	}
	return client, func() {
		closeClient()
		closeDoor()
	}, nil
}
