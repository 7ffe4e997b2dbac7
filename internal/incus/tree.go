package incus

import (
	"context"
	"io/fs"

	"github.com/pkg/sftp"
)

// Tree is a connection to a FileTree. It ends with its context.
type Tree struct {
	*sftp.Client
	Close func()

	shift idMap
}

// OpenTree connects to a tree. For a volume, it returns ErrUnsupported with Incus 6.0.
func (c *Client) OpenTree(ctx context.Context, t FileTree) (tree Tree, err error) {
	if t.Instance != "" {
		tree.Client, tree.Close, err = c.connectFiles(ctx, call{path: apiPath("instances", t.Instance, "sftp")})
		return tree, err
	}

	if err := c.require(ctx, "custom_volume_sftp", "access to the files of a volume"); err != nil {
		return tree, err
	}
	tree.Client, tree.Close, err = c.UseTarget(t.Member).connectPresentVolume(ctx, t.Pool, t.Volume)
	return tree, err
}

// OpenTreeToWrite is OpenTree for a caller that needs Owner and Chown.
func (c *Client) OpenTreeToWrite(ctx context.Context, t FileTree) (Tree, error) {
	tree, err := c.OpenTree(ctx, t)
	if err != nil || t.Instance != "" {
		return tree, err
	}

	volume, _, err := c.UseTarget(t.Member).GetStoragePoolVolume(ctx, t.Pool, t.Volume)
	if err == nil {
		tree.shift, err = shiftOf(tree.Client, volume.Config[LastIDMapKey])
	}
	if err != nil {
		tree.Close()
	}
	return tree, err
}

// Owner returns the IDs that an instance sees for a file of the tree.
func (t Tree) Owner(info fs.FileInfo) (uid, gid int) {
	stat := info.Sys().(*sftp.FileStat)
	return t.shift.inside(int(stat.UID), int(stat.GID))
}

// Chown takes the IDs that an instance sees.
func (t Tree) Chown(name string, uid, gid int) error {
	uid, gid, err := t.shift.onHost(uid, gid)
	if err != nil {
		return err
	}
	return t.Client.Chown(name, uid, gid)
}
