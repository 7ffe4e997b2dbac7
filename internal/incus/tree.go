package incus

import (
	"context"
	"io/fs"

	"github.com/pkg/sftp"
)

// Tree is an SFTP connection to the files of an instance or a custom volume (a FileTree). It is closed when the context of OpenTree ends.
type Tree struct {
	*sftp.Client
	Close func()

	shift idMap // converts file owners; only set by OpenTreeToWrite
}

// OpenTree connects to the files of an instance or a volume. For a volume, it returns ErrUnsupported with Incus 6.0.
func (c *Client) OpenTree(ctx context.Context, t FileTree) (tree Tree, err error) {
	if t.Instance != "" {
		tree.Client, tree.Close, err = c.connectFiles(ctx, call{path: apiPath("instances", t.Instance, "sftp")})
		return tree, err
	}

	if err := c.require(ctx, "custom_volume_sftp", "access to the files of a volume"); err != nil {
		return tree, err
	}
	tree.Client, tree.Close, err = c.UseTarget(t.Member).connectCurrentVolume(ctx, t.Pool, t.Volume)
	return tree, err
}

// OpenTreeToWrite is like OpenTree, but also determines the ID map of a volume, which Tree.Owner and Tree.Chown need.
func (c *Client) OpenTreeToWrite(ctx context.Context, t FileTree) (Tree, error) {
	tree, err := c.OpenTree(ctx, t)
	if err != nil || t.Instance != "" {
		return tree, err
	}

	volume, _, err := c.UseTarget(t.Member).GetStoragePoolVolume(ctx, t.Pool, t.Volume)
	if err == nil {
		tree.shift, err = detectIDMap(tree.Client, volume.Config[LastIDMapKey])
	}
	if err != nil {
		tree.Close()
	}
	return tree, err
}

// Owner returns the owner of a file in the tree, as the IDs that an instance sees.
func (t Tree) Owner(info fs.FileInfo) (uid, gid int) {
	stat := info.Sys().(*sftp.FileStat)
	return t.shift.toContainer(int(stat.UID), int(stat.GID))
}

// Chown changes the owner of a file. uid and gid are the IDs that an instance sees.
func (t Tree) Chown(name string, uid, gid int) error {
	uid, gid, err := t.shift.toHost(uid, gid)
	if err != nil {
		return err
	}
	return t.Client.Chown(name, uid, gid)
}
