package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Reach says which nodes can use the volumes of a pool.
type Reach string

// Values of Reach.
const (
	Local     Reach = "local"      // only the node that has the volume
	EveryNode Reach = "every-node" // all nodes
)

// Pool is a storage pool.
type Pool struct {
	Name   string
	Driver string
	Reach  Reach
	Config map[string]string // may be empty for a restricted client
	// OneNodeAtATime reports whether all nodes can use a volume, but only while no instance on another node has it, not even a stopped one.
	OneNodeAtATime bool
}

// OnBlockDevices reports whether each volume is a file system on a block device.
func (p Pool) OnBlockDevices() bool {
	return slices.Contains([]string{"ceph", "linstor", "lvm", "lvmcluster", "truenas"}, p.Driver)
}

// RestoresOnlyLatest reports whether a volume can be restored only from its latest snapshot.
func (p Pool) RestoresOnlyLatest() bool {
	return slices.Contains([]string{"linstor", "truenas", "zfs"}, p.Driver)
}

// PoolLister is the part of the Incus client that Pools needs.
type PoolLister interface {
	GetServer(ctx context.Context) (*incus.Server, error)
	GetStoragePools(ctx context.Context) ([]incus.StoragePool, error)
	GetStoragePool(ctx context.Context, name string) (*incus.StoragePool, error)
	GetProfiles(ctx context.Context) ([]incus.Profile, error)
}

// Pools lists the storage pools. A pool's Reach is EveryNode if its driver is remote or the server is standalone.
//
// Incus may forbid a client with a project-restricted certificate to list pools. Pools then returns only the pools that the caller
// names and those that the project's profiles use.
func Pools(ctx context.Context, server PoolLister, known ...string) ([]Pool, error) {
	info, err := server.GetServer(ctx)
	if err != nil {
		return nil, fmt.Errorf("could not read the server information: %w", err)
	}
	list, err := server.GetStoragePools(ctx)
	if errors.Is(err, incus.ErrForbidden) {
		list, err = named(ctx, server, known)
	}
	if err != nil {
		return nil, fmt.Errorf("could not list the storage pools: %w", err)
	}
	remote := map[string]bool{}
	for _, driver := range info.Environment.StorageSupportedDrivers {
		remote[driver.Name] = driver.Remote
	}
	var pools []Pool
	for _, p := range list {
		reach := Local
		if remote[p.Driver] || !info.Environment.ServerClustered {
			reach = EveryNode
		}
		pool := Pool{Name: p.Name, Driver: p.Driver, Reach: reach, Config: p.Config}
		pool.OneNodeAtATime = info.Environment.ServerClustered && remote[p.Driver] && pool.OnBlockDevices()
		pools = append(pools, pool)
	}
	return pools, nil
}

// named reads the given pools, and those that the project's profiles use. Even restricted clients can read a pool by name.
func named(ctx context.Context, server PoolLister, names []string) ([]incus.StoragePool, error) {
	profiles, err := server.GetProfiles(ctx)
	if err != nil {
		return nil, err
	}
	names = slices.Clone(names)
	for _, profile := range profiles {
		for _, device := range profile.Devices {
			names = append(names, device["pool"])
		}
	}
	slices.Sort(names)
	var pools []incus.StoragePool
	for _, name := range slices.Compact(names) {
		if name == "" {
			continue
		}
		pool, err := server.GetStoragePool(ctx, name)
		switch {
		case errors.Is(err, incus.ErrNotFound): // the caller or a profile may name a pool that doesn't exist
		case err != nil:
			return nil, err
		default:
			pools = append(pools, *pool)
		}
	}
	return pools, nil
}

// ReachOf returns which nodes can use a pool, or "" if the pool doesn't exist.
func ReachOf(pools []Pool, name string) Reach { return Find(pools, name).Reach }

// Find returns the pool with a name, or the zero Pool.
func Find(pools []Pool, name string) Pool {
	for _, p := range pools {
		if p.Name == name {
			return p
		}
	}
	return Pool{}
}
