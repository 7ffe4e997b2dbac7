package incus

import (
	"context"
	"net/url"
)

// GetStoragePools lists the storage pools of the server.
func (c *Client) GetStoragePools(ctx context.Context) ([]StoragePool, error) {
	var pools []StoragePool
	err := listed(func() error {
		_, err := c.get(ctx, call{path: apiPath("storage-pools"), query: url.Values{"recursion": {"1"}}, global: true, shared: true}, &pools)
		return err
	})
	return pools, err
}

// GetStoragePool reads a storage pool.
func (c *Client) GetStoragePool(ctx context.Context, name string) (*StoragePool, error) {
	var pool StoragePool
	if _, err := c.get(ctx, call{path: apiPath("storage-pools", name), global: true, shared: true}, &pool); err != nil {
		return nil, err
	}
	return &pool, nil
}

// PoolSpace is the size of a storage pool, and how much of it is used, in bytes.
type PoolSpace struct{ Used, Total uint64 }

// Free returns the bytes that are left.
func (s PoolSpace) Free() uint64 { return s.Total - min(s.Used, s.Total) }

// GetStoragePoolSpace returns the space of a storage pool, on the cluster member selected with UseTarget.
func (c *Client) GetStoragePoolSpace(ctx context.Context, name string) (PoolSpace, error) {
	var resources struct{ Space PoolSpace }
	_, err := c.get(ctx, call{path: apiPath("storage-pools", name, "resources"), global: true, target: true}, &resources)
	return resources.Space, err
}

// GetStoragePoolFreeSpace returns a storage pool's free space in bytes, on the cluster member selected with UseTarget.
func (c *Client) GetStoragePoolFreeSpace(ctx context.Context, name string) (uint64, error) {
	space, err := c.GetStoragePoolSpace(ctx, name)
	return space.Free(), err
}
