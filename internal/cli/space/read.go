package space

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	managed "github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file reads from the server everything that `homelabops df` lists, and the facts that leftover.go needs to decide what is left over.

// parallelReads is how many volumes are measured at the same time.
const parallelReads = 4

// readServer returns the state of the server and the usage of its pools. Measuring the volumes can be slow, so it comes first. That way, the
// information about their owners is still current when it is used.
func readServer(ctx context.Context, server *incus.Client, leases *lease.Leases) (s serverState, poolUsage []restore.PoolUsage, err error) {
	s = serverState{project: server.Project(), hasInstances: map[string]bool{}, imageUsers: map[string]int{}}
	pools, err := fleet.Pools(ctx, server)
	if err != nil {
		return s, nil, err
	}
	for _, pool := range pools {
		volumes, err := readVolumes(ctx, server, pool.Name)
		if err != nil {
			return s, nil, err
		}
		s.volumes = append(s.volumes, volumes...)
		poolUsage = append(poolUsage, readPoolUsage(ctx, server, pool.Name, volumes)...)
	}

	if s, err = s.withOwnersAndImageUsers(ctx, server, pools); err != nil {
		return s, nil, err
	}
	s.images, err = server.GetImages(ctx)
	if err != nil {
		return s, nil, err
	}
	s.lockProject, s.profiles, err = leases.List(ctx, s.project)
	if err != nil {
		return s, nil, err
	}
	s.isLocked, err = s.readLockedOwners(ctx, leases)
	return s, poolUsage, err
}

// readPoolUsage returns the usage of a pool on each node that holds one of the volumes.
func readPoolUsage(ctx context.Context, server *incus.Client, pool string, volumes []volume) (all []restore.PoolUsage) {
	nodes := map[string]bool{}
	for _, v := range volumes {
		nodes[v.node] = true
	}
	if len(nodes) == 0 {
		nodes[""] = true // the pool has no volumes, so ask without naming a node
	}

	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		// Errors are ignored, because a restricted client may be denied access.
		if usage, err := restore.ReadPoolUsage(ctx, server, inventory.Location{Pool: pool, Node: node}); err == nil {
			all = append(all, usage)
		}
	}
	return all
}

// readVolumes returns the volumes of a pool, sorted by name and node.
func readVolumes(ctx context.Context, server *incus.Client, pool string) ([]volume, error) {
	stored, err := server.GetStoragePoolVolumes(ctx, pool, incus.AllNames)
	if err != nil {
		return nil, err
	}

	all := make([]volume, len(stored))
	var reads errgroup.Group
	reads.SetLimit(parallelReads)
	for n, one := range stored {
		reads.Go(func() (err error) {
			all[n], err = readVolume(ctx, server, pool, one)
			return err
		})
	}
	err = reads.Wait()
	slices.SortFunc(all, func(a, b volume) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.node, b.node)) })
	return all, err
}

// readVolume reads the restore points and the size of a volume.
func readVolume(ctx context.Context, server *incus.Client, pool string, stored incus.StorageVolume) (volume, error) {
	v := volume{StorageVolume: stored, pool: pool, originalName: managed.Stored{StorageVolume: stored}.Original()}
	if stored.Location != "none" { // Incus reports "none" on a standalone server
		v.node = stored.Location
	}
	server = server.UseTarget(v.node)

	snapshots, err := server.GetStoragePoolVolumeSnapshots(ctx, pool, v.Name)
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return v, fmt.Errorf("could not read volume %s: %w", onNode(v.Name, v.node), err)
	}
	for _, snapshot := range snapshots {
		if owner, images := restore.PointOf(snapshot); owner != "" {
			v.pointOwner = owner
			v.restorePoints = append(v.restorePoints, snapshot.Name)
			v.pointImages = append(v.pointImages, images...)
		}
	}

	// The restore point of a database cluster is not a snapshot but a whole volume, called a seed.
	if owner, point := restore.SeedOf(v.Config); owner != "" {
		v.seedOwner = owner
		v.restorePoints = append(v.restorePoints, point)
	}

	if size, err := measure(ctx, server, v); err == nil { // the size stays unknown on failure, as with Incus 6.0
		v.bytes = &size
	}
	return v, nil
}

// measure returns the bytes that a volume uses. If Incus doesn't know the size, as on Btrfs without quotas, it adds up the file sizes.
func measure(ctx context.Context, server *incus.Client, v volume) (size uint64, err error) {
	state, err := server.GetStoragePoolVolumeState(ctx, v.pool, v.Name)
	if err == nil && state.Usage != nil && state.Usage.Used > 0 {
		return uint64(state.Usage.Used), nil
	}

	isBeingFilled := v.Config[app.KeyPhase] == string(app.Copying)
	if v.ContentType != incus.ContentFilesystem || isBeingFilled {
		return 0, errors.ErrUnsupported
	}
	at := incus.FileTree{Pool: v.pool, Volume: v.Name, Member: v.node}
	if isLogVolume := v.Config[app.KeyLog] != ""; !isLogVolume {
		return server.SizeOfFiles(ctx, at, "/")
	}

	// This is a log volume. Old output is discarded by punching a hole in the file, which leaves the file's apparent size unchanged. So
	// each size is capped at the amount of output at which that happens.
	const trimThreshold = launcher.LogKept * 3 / 2
	tree, err := server.OpenTree(ctx, at)
	if err != nil {
		return 0, err
	}
	defer tree.Close()
	logFiles, err := tree.ReadDir("/")
	for _, file := range logFiles {
		size += uint64(min(file.Size(), trimThreshold))
	}
	return size, err
}

// withOwnersAndImageUsers returns the state with hasInstances, imageUsers and hasOfflineNode filled in from the instances and snapshots of all projects.
func (s serverState) withOwnersAndImageUsers(ctx context.Context, server *incus.Client, pools []fleet.Pool) (serverState, error) {
	instances, err := server.GetInstancesOfAllProjects(ctx)
	if err != nil {
		return s, err
	}
	for _, raw := range instances {
		s.hasOfflineNode = s.hasOfflineNode || raw.Unreachable()
		s.imageUsers[raw.Config["volatile.base_image"]]++
		s.hasInstances[raw.Config[app.KeyApp]] = true
		s.hasInstances[raw.Config[app.KeyStack]] = true
	}
	delete(s.hasInstances, "") // added by the instances that lack one of the two tags

	for _, pool := range pools {
		snapshots, err := server.GetAllStoragePoolVolumeSnapshots(ctx, pool.Name)
		if err != nil {
			return s, err
		}
		for _, snapshot := range snapshots {
			_, images := restore.PointOf(snapshot)
			for _, fingerprint := range images {
				s.imageUsers[fingerprint]++
			}
		}
	}
	return s, nil
}

// readLockedOwners reports, for the stack or App that owns each unused volume and each history profile, whether it is locked. A locked owner without
// instances must not be taken for destroyed, because an apply creates volumes before their instances.
func (s serverState) readLockedOwners(ctx context.Context, leases *lease.Leases) (map[string]bool, error) {
	// First collect the owners as keys, then look up their locks.
	locked := map[string]bool{}
	for _, v := range s.volumes {
		if len(v.UsedBy) == 0 {
			locked[s.ownerOf(v)] = false
		}
	}
	for _, p := range s.profiles {
		locked[retained.OwnerOfHistory(s.project, p.Profile)] = false
	}
	delete(locked, "")

	for owner := range locked {
		for _, lock := range []string{lease.OfOwner(owner), owner} { // the lock of a stack, and the lock of an App
			holder, err := leases.Status(ctx, s.project, lock)
			if err != nil {
				return nil, err
			}
			locked[owner] = locked[owner] || holder != nil
		}
	}
	return locked, nil
}
