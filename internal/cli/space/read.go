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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	managed "github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// parallelReads is how many volumes are measured at the same time.
const parallelReads = 4

// read measures the volumes first, so that the facts about their owners are fresh.
func read(ctx context.Context, server *incus.Client, leases *lease.Leases) (f serverState, gauges []restore.PoolUsage, err error) {
	f = serverState{project: server.Project(), owners: map[string]bool{}, imageUsers: map[string]int{}}
	pools, err := fleet.Pools(ctx, server)
	if err != nil {
		return f, nil, err
	}
	for _, pool := range pools {
		volumes, err := readVolumes(ctx, server, pool.Name)
		if err != nil {
			return f, nil, err
		}
		f.volumes = append(f.volumes, volumes...)
		gauges = append(gauges, readGauges(ctx, server, pool.Name, volumes)...)
	}

	if f, err = f.withUsers(ctx, server, pools); err != nil {
		return f, nil, err
	}
	f.images, err = server.GetImages(ctx)
	if err != nil {
		return f, nil, err
	}
	f.lockProject, f.profiles, err = leases.List(ctx, f.project)
	if err != nil {
		return f, nil, err
	}
	f.unsettled, err = f.readUnsettled(ctx, leases)
	return f, gauges, err
}

// readGauges reads a pool on each node that has one of its volumes.
func readGauges(ctx context.Context, server *incus.Client, pool string, volumes []volume) (all []restore.PoolUsage) {
	nodes := map[string]bool{}
	for _, v := range volumes {
		nodes[v.node] = true
	}
	if len(nodes) == 0 {
		nodes[""] = true
	}

	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		if g, err := restore.ReadPoolUsage(ctx, server, inventory.Location{Pool: pool, Node: node}); err == nil { // a restricted client may not
			all = append(all, g)
		}
	}
	return all
}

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

func readVolume(ctx context.Context, server *incus.Client, pool string, stored incus.StorageVolume) (volume, error) {
	v := volume{StorageVolume: stored, pool: pool, original: managed.Stored{StorageVolume: stored}.Original()}
	if stored.Location != "none" {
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
			v.points = append(v.points, snapshot.Name)
			v.images = append(v.images, images...)
		}
	}

	if owner, point := restore.SeedOf(v.Config); owner != "" {
		v.seedOwner = owner
		v.points = append(v.points, point)
	}

	if size, err := measure(ctx, server, v); err == nil { // Incus 6.0 can't
		v.bytes = &size
	}
	return v, nil
}

// measure adds up the files of a volume if Incus doesn't know its size, as on Btrfs without quotas.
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
	if v.Config[app.KeyLog] == "" {
		return server.SizeOfFiles(ctx, at, "/")
	}

	tree, err := server.OpenTree(ctx, at)
	if err != nil {
		return 0, err
	}
	defer tree.Close()
	runs, err := tree.ReadDir("/")
	for _, run := range runs {
		size += uint64(min(run.Size(), launcher.LogKept*3/2)) // the rest is a hole
	}
	return size, err
}

// withUsers adds the facts about all projects.
func (f serverState) withUsers(ctx context.Context, server *incus.Client, pools []fleet.Pool) (serverState, error) {
	instances, err := server.GetInstancesOfAllProjects(ctx)
	if err != nil {
		return f, err
	}
	for _, raw := range instances {
		f.isPartial = f.isPartial || raw.Unreachable()
		f.imageUsers[raw.Config["volatile.base_image"]]++
		f.owners[raw.Config[app.KeyApp]] = true
		f.owners[raw.Config[app.KeyStack]] = true
	}
	delete(f.owners, "")

	for _, pool := range pools {
		snapshots, err := server.GetAllStoragePoolVolumeSnapshots(ctx, pool.Name)
		if err != nil {
			return f, err
		}
		for _, snapshot := range snapshots {
			_, images := restore.PointOf(snapshot)
			for _, fingerprint := range images {
				f.imageUsers[fingerprint]++
			}
		}
	}
	return f, nil
}

// readUnsettled looks at the owners of all that may be left over. An apply creates volumes before their instances.
func (f serverState) readUnsettled(ctx context.Context, leases *lease.Leases) (map[string]bool, error) {
	unsettled := map[string]bool{}
	for _, v := range f.volumes {
		if len(v.UsedBy) == 0 {
			unsettled[f.ownerOf(v)] = false
		}
	}
	for _, p := range f.profiles {
		unsettled[rollout.OwnerOfHistory(f.project, p.Profile)] = false
	}
	delete(unsettled, "")

	for owner := range unsettled {
		for _, lock := range []string{lease.OfOwner(owner), owner} {
			holder, err := leases.Status(ctx, f.project, lock)
			if err != nil {
				return nil, err
			}
			unsettled[owner] = unsettled[owner] || holder != nil
		}
	}
	return unsettled, nil
}
