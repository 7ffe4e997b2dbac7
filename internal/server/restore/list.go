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

// List returns the restore points of an App or a stack, newest first. apps are its Apps.
func (s *Store) List(ctx context.Context, owner string, apps []string) ([]Point, error) {
	var present []Volume
	for n := 0; n < len(apps); n++ {
		a, err := s.readApp(ctx, apps[n])
		if err != nil {
			return nil, err
		}
		present = append(present, mountsOf(a)...)
		for _, i := range a.Instances() {
			for _, name := range app.Restores(i.Config) {
				if !slices.Contains(apps, name) {
					apps = append(slices.Clip(apps), name)
				}
			}
		}
	}
	all, err := s.read(ctx, owner, present)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(p Point) bool { return !p.usable() })
	if !slices.Contains(apps, owner) { // a stack is no cluster
		return all, nil
	}

	ofCluster, err := s.OfCluster(ctx, owner)
	return append(ofCluster, all...), err
}

func (p Point) usable() bool { return !p.leftover && p.complete() }

// mountsOf returns the custom volumes of all reachable instances of an App.
func mountsOf(a inventory.App) []Volume {
	var all []Volume
	for _, i := range a.Instances() {
		for _, device := range slices.Sorted(maps.Keys(i.Mounts)) {
			if !i.Unreachable() {
				all = append(all, mounted(i, device))
			}
		}
	}
	return all
}

// ownersVolumes returns the custom volumes of all Apps that have their restore points together with the App.
func (c PlannedApp) ownersVolumes() (all []Volume) {
	for _, raw := range c.Seen.Project.OfOwner(c.Want.App.Owner) {
		for _, m := range inventory.MountsOf(raw.Devices) {
			all = append(all, Volume{App: raw.Config[app.KeyApp], Name: m.Volume, Pool: m.Pool})
		}
	}
	return all
}

func mounted(i *inventory.Instance, device string) Volume {
	at := i.LocationOf(device)
	return Volume{App: i.Tags.App, Name: i.Mounts[device].Volume, Pool: at.Pool, Node: at.Node}
}

// read returns all restore points of an owner that have a snapshot on one of the volumes, newest first. They may be incomplete or left over.
func (s *Store) read(ctx context.Context, owner string, present []Volume) ([]Point, error) {
	found, list := collection{owner, map[string]*Point{}}, s.newListing()
	var volumes []Volume
	for _, v := range present {
		if v.Pool == "" { // the profile with its pool doesn't exist yet
			continue
		}
		if !slices.ContainsFunc(volumes, func(other Volume) bool { return other.Name == v.Name && other.place() == v.place() }) {
			volumes = append(volumes, v)
		}
	}
	for n := 0; n < len(volumes); n++ { // records name further volumes
		holders, err := s.holdersOf(ctx, list, volumes[n])
		if err != nil {
			return nil, err
		}
		volumes = withVolumes(volumes, list.replaced(volumes[n]))
		for _, holder := range holders {
			snapshots, err := s.snapshotsOf(ctx, holder.Location, holder.Name)
			if err != nil {
				return nil, err
			}
			v := volumes[n]
			v.Node = holder.Node
			for _, one := range snapshots {
				named, err := found.add(snapshot{v, holder.Name, one.Name, one.CreatedAt, one.ExpiresAt.Unix() > 0, one.Config}, one)
				if err != nil {
					return nil, err
				}
				volumes = withVolumes(volumes, named)
			}
		}
	}
	return s.markLeftovers(ctx, found.points())
}

// holdersOf is listing.holders for a caller that needs only names and places. It doesn't read a volume that has no relatives, because that is slow.
func (s *Store) holdersOf(ctx context.Context, list *listing, v Volume) ([]volume.Stored, error) {
	server, err := s.Reader.Incus.GetServer(ctx)
	if err != nil || server.Environment.ServerClustered {
		return list.holders(ctx, v)
	}

	isRelative := func(name string) bool { return name != v.Name && volume.NamesOf(familyOf(v).holder)(name) }
	relatives, err := s.Volumes.InPool(ctx, v.Pool, isRelative)
	if err != nil {
		return nil, err
	}
	if len(relatives) > 0 {
		return list.holders(ctx, v)
	}
	return []volume.Stored{{StorageVolume: incus.StorageVolume{Name: v.Name}, Location: v.place()}}, nil
}

// withVolumes adds the volumes that a list doesn't have yet.
func withVolumes(all, more []Volume) []Volume {
	for _, v := range more {
		if !slices.ContainsFunc(all, v.is) {
			all = append(all, v)
		}
	}
	return all
}

// collection groups snapshots into restore points.
type collection struct {
	owner  string
	byName map[string]*Point
}

// add adds a snapshot if it is the owner's, and returns the volumes that its record names.
func (c collection) add(found snapshot, raw incus.StorageVolumeSnapshot) ([]Volume, error) {
	record, err := parseRecord(raw.Description)
	_, _, named := parseName(c.owner, raw.Name)
	if (record == nil && !named && !isTemporary(c.owner, raw.Name)) || (record != nil && record.Owner != c.owner) {
		return nil, nil
	}
	if err != nil {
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
	volumes, snapshots := withVolumes(p.Volumes, record.Volumes), p.snapshots
	if record.Time.After(p.Time) {
		*p = *record
	}
	p.Volumes, p.snapshots = volumes, snapshots
	return record.Volumes, nil
}

// points returns the restore points, newest first. It completes those without a record from their names.
func (c collection) points() []Point {
	var all []Point
	for name, p := range c.byName {
		p.Name = name
		if !p.recorded() {
			generation, version, _ := parseName(c.owner, name)
			p.Owner = c.owner
			p.Reason = Update
			p.Apps = []App{{Name: c.owner, Generation: generation, Version: version}}
			p.Time = p.taken()
			for _, one := range p.snapshots {
				p.Volumes = withVolumes(p.Volumes, []Volume{one.Volume})
			}
		}
		all = append(all, *p)
	}
	// The server's clock comes first, because each apply may come from another computer.
	slices.SortFunc(all, func(a, b Point) int {
		return cmp.Or(b.taken().Compare(a.taken()), b.Time.Compare(a.Time), cmp.Compare(b.Name, a.Name))
	})
	return byUpdate(all)
}

// byUpdate joins the restore points that one update has taken of replicas with different generations. The highest one gives the name.
func byUpdate(all []Point) []Point {
	var joined []Point
	for _, p := range all {
		at := slices.IndexFunc(joined, func(other Point) bool { return p.Run != "" && other.Run == p.Run })
		if at < 0 {
			joined = append(joined, p)
			continue
		}
		first := &joined[at]
		first.Volumes, first.snapshots = withVolumes(first.Volumes, p.Volumes), append(first.snapshots, p.snapshots...)
		if len(p.Apps) > 0 && len(first.Apps) > 0 && p.Apps[0].Generation > first.Apps[0].Generation {
			first.Name, first.Apps = p.Name, p.Apps
		}
	}
	return joined
}

func (p Point) recorded() bool { return p.Format > 0 }

// automatic reports whether the provider deletes the restore point by itself.
func (p Point) automatic() bool {
	_, _, named := parseName(p.Owner, p.Name)
	return named
}
