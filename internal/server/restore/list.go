package restore

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file finds restore points. There is no index of them: they are reconstructed from the snapshots of the owner's volumes.

// List returns the usable restore points of an App or a stack, newest first. apps names the App itself, or the Apps of the stack.
func (s *Store) List(ctx context.Context, owner string, apps []string) ([]Point, error) {
	var mounted []Volume
	for n := 0; n < len(apps); n++ { // the loop appends the owned upstreams to apps
		a, err := s.readApp(ctx, apps[n])
		if err != nil {
			return nil, err
		}
		mounted = append(mounted, mountsOf(a)...)
		for _, i := range a.Instances() {
			for _, name := range app.RestoreUpstreams(i.Config) { // the upstreams with restore = true
				if !slices.Contains(apps, name) {
					apps = append(slices.Clip(apps), name)
				}
			}
		}
	}

	all, err := s.readPoints(ctx, owner, mounted)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(p Point) bool { return !p.isUsable() })
	if !slices.Contains(apps, owner) { // the owner is a stack, and only an App can be a cluster
		return all, nil
	}

	// A clustered App keeps whole volumes instead of snapshots, so its restore points are found separately.
	ofCluster, err := s.ClusterPoints(ctx, owner)
	return append(ofCluster, all...), err
}

// isUsable reports whether the user can return to the restore point.
func (p Point) isUsable() bool { return !p.isLeftover && p.isComplete() }

// mountsOf returns the custom volumes of all reachable instances of an App.
func mountsOf(a inventory.App) []Volume {
	var all []Volume
	for _, i := range a.Instances() {
		for _, device := range slices.Sorted(maps.Keys(i.Mounts)) {
			if !i.Unreachable() {
				all = append(all, mountedVolume(i, device))
			}
		}
	}
	return all
}

// ownersVolumes returns the custom volumes that are mounted by any App with the same owner as c, that is, by the services of its stack.
func (c PlannedApp) ownersVolumes() (all []Volume) {
	for _, raw := range c.Observed.Project.OfOwner(c.Want.App.Owner) {
		for _, m := range inventory.MountsOf(raw.Devices) {
			all = append(all, Volume{App: raw.Config[app.KeyApp], Name: m.Volume, Pool: m.Pool})
		}
	}
	return all
}

// mountedVolume returns the volume that an instance mounts as the given device.
func mountedVolume(i *inventory.Instance, device string) Volume {
	at := i.LocationOf(device)
	return Volume{App: i.Tags.App, Name: i.Mounts[device].Volume, Pool: at.Pool, Node: at.Node}
}

// readPoints returns the owner's restore points that have a snapshot on one of the known volumes, newest first. Unlike List, it includes
// incomplete restore points, and leftovers: those of an update that is unfinished or was rolled back.
func (s *Store) readPoints(ctx context.Context, owner string, known []Volume) ([]Point, error) {
	collector, cache := pointCollector{owner, map[string]*Point{}}, s.newVolumeCache()
	hasNoPool := func(v Volume) bool { return v.Pool == "" } // the profile that determines the pool doesn't exist yet
	known = appendByLocation(nil, slices.DeleteFunc(slices.Clone(known), hasNoPool))
	isKnown := func(v Volume) bool { return slices.ContainsFunc(known, v.sameAs) }

	// volumes is a work list. It starts with the known volumes, and grows by the other volumes that the records of their snapshots name. Those are no
	// longer mounted, and may have moved between pools or nodes, so the records can disagree about their location. Each location gets its own entry.
	volumes := slices.Clone(known)
	var withSnapshots []Volume
	for n := 0; n < len(volumes); n++ {
		if n >= len(known) && slices.ContainsFunc(withSnapshots, volumes[n].sameAs) { // already found at another location
			continue
		}

		storingVolumes, err := s.snapshotLocations(ctx, cache, volumes[n])
		if err != nil {
			return nil, err
		}
		// A major upgrade switches to new volumes, so the snapshots from before it are on the volumes that it has replaced.
		volumes = appendUnique(volumes, cache.replacedByUpgrade(volumes[n]))
		for _, storing := range storingVolumes {
			snapshots, err := s.snapshotsOf(ctx, storing.Location, storing.Name)
			if err != nil {
				return nil, err
			}
			v := volumes[n]
			v.Node = storing.Node
			for _, one := range snapshots {
				hasExpiry := one.ExpiresAt.Unix() > 0
				snap := snapshot{
					Volume: v, storedOn: storing.Name, snapshotName: one.Name, created: one.CreatedAt, hasExpiry: hasExpiry, volumeConfig: one.Config,
				}
				namedByRecord, err := collector.add(snap, one)
				if err != nil {
					return nil, err
				}
				withSnapshots = appendUnique(withSnapshots, []Volume{v})
				volumes = appendByLocation(volumes, slices.DeleteFunc(slices.Clone(namedByRecord), isKnown))
			}
		}
	}
	return s.markLeftovers(ctx, collector.points())
}

// snapshotLocations returns the volumes that may store snapshots of v: v itself and its spares. Only their names and locations are reliable. Reading
// a volume is slow, so on a standalone server it returns v unread if no other volume has a name that a spare of v could have.
func (s *Store) snapshotLocations(ctx context.Context, cache *volumeCache, v Volume) ([]volume.Stored, error) {
	server, err := s.Reader.Incus.GetServer(ctx)
	if err != nil || server.Environment.ServerClustered {
		return cache.volumeAndSpares(ctx, v)
	}

	mayBeSpare := func(name string) bool { return name != v.Name && volume.NamesOf(groupOf(v).namePrefix)(name) }
	possibleSpares, err := s.Volumes.InPool(ctx, v.Pool, mayBeSpare)
	if err != nil {
		return nil, err
	}
	if len(possibleSpares) > 0 {
		return cache.volumeAndSpares(ctx, v)
	}
	return []volume.Stored{{StorageVolume: incus.StorageVolume{Name: v.Name}, Location: v.location()}}, nil
}

// appendUnique appends the volumes in more that all doesn't contain yet. A managed volume counts as the same in any location.
func appendUnique(all, more []Volume) []Volume {
	for _, v := range more {
		if !slices.ContainsFunc(all, v.sameAs) {
			all = append(all, v)
		}
	}
	return all
}

// appendByLocation is like appendUnique, but also appends a volume that all contains only at another location.
func appendByLocation(all, more []Volume) []Volume {
	for _, v := range more {
		if !slices.ContainsFunc(all, func(other Volume) bool { return other.Name == v.Name && other.location() == v.location() }) {
			all = append(all, v)
		}
	}
	return all
}

// pointCollector groups the snapshots of one owner into restore points.
type pointCollector struct {
	owner  string
	byName map[string]*Point
}

// add adds a snapshot to its restore point, unless it belongs to none of the owner's restore points. It returns the volumes that the snapshot's
// record names.
func (c pointCollector) add(found snapshot, raw incus.StorageVolumeSnapshot) ([]Volume, error) {
	record, err := parseRecord(raw.Description)
	_, _, hasUpdateName := parseUpdateName(c.owner, raw.Name)
	isUnrelated := record == nil && !hasUpdateName && !isTemporary(c.owner, raw.Name)
	hasOtherOwner := record != nil && record.Owner != c.owner
	if isUnrelated || hasOtherOwner {
		return nil, nil
	}
	if err != nil { // checked only now, because an unreadable record in an unrelated snapshot doesn't matter
		return nil, err
	}

	p := c.byName[raw.Name]
	if p == nil {
		p = &Point{}
		c.byName[raw.Name] = p
	}
	p.snapshots = append(p.snapshots, found)
	if record == nil {
		return nil, nil
	}

	// Each replica may have written its own record. Use the newest one, but keep the volumes and snapshots of all.
	volumes, snapshots := appendUnique(p.Volumes, record.Volumes), p.snapshots
	if record.Time.After(p.Time) {
		*p = *record
	}
	p.Volumes, p.snapshots = volumes, snapshots
	return record.Volumes, nil
}

// points returns the collected restore points, newest first. If a restore point has no record, its fields are derived from its name and its
// snapshots.
func (c pointCollector) points() []Point {
	var all []Point
	for name, p := range c.byName {
		p.Name = name
		if !p.hasRecord() {
			generation, version, _ := parseUpdateName(c.owner, name)
			p.Owner = c.owner
			p.Reason = Update
			p.Apps = []App{{Name: c.owner, Generation: generation, Version: version}}
			p.Time = p.takenAt()
			for _, one := range p.snapshots {
				p.Volumes = appendUnique(p.Volumes, []Volume{one.Volume})
			}
		}
		all = append(all, *p)
	}

	// Sort by the server's clock first. The time in a record comes from the computer that ran the apply, and those clocks may differ.
	slices.SortFunc(all, func(a, b Point) int {
		return cmp.Or(b.takenAt().Compare(a.takenAt()), b.Time.Compare(a.Time), cmp.Compare(b.Name, a.Name))
	})
	return mergeByUpdate(all)
}

// mergeByUpdate merges the restore points that a single apply has taken. Their names differ if the replicas had different generations, and the merged
// restore point is named after the highest generation.
func mergeByUpdate(all []Point) []Point {
	var merged []Point
	for _, p := range all {
		at := slices.IndexFunc(merged, func(other Point) bool { return p.ApplyID != "" && other.ApplyID == p.ApplyID })
		if at < 0 {
			merged = append(merged, p)
			continue
		}
		first := &merged[at]
		first.Volumes, first.snapshots = appendUnique(first.Volumes, p.Volumes), append(first.snapshots, p.snapshots...)
		if len(p.Apps) > 0 && len(first.Apps) > 0 && p.Apps[0].Generation > first.Apps[0].Generation {
			first.Name, first.Apps = p.Name, p.Apps
		}
	}
	return merged
}

// hasRecord reports whether the snapshots carry a record. Those of earlier releases don't.
func (p Point) hasRecord() bool { return p.Format > 0 }

// isAutoPruned reports whether the restore point has the name of an update's restore point, and so is subject to rollout.keep_snapshots.
func (p Point) isAutoPruned() bool {
	_, _, named := parseUpdateName(p.Owner, p.Name)
	return named
}
