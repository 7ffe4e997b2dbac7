package life

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file reads the state of the server, to find out which volumes and restore points contain which writes, and derives the routes over which clients
// can currently write.

// backupPointPrefix is the prefix of a backup's ID in the restore_point argument, and of the temporary snapshots made while it is downloaded.
const backupPointPrefix = "backup."

// keptVolumePrefix is the name prefix of a volume that preserves the data that a service wrote during a failed move to another node.
const keptVolumePrefix = "old-"

// rowsFile is the file in each mount to which clients write.
const rowsFile = "rows"

// observation is the state of the server at one moment.
type observation struct {
	acknowledged map[string]string // the writes that were acknowledged before the server was read, each with its workload
	instances    []incus.Instance  // the instances of the workloads
	live         writes            // the writes in the mounts of these instances, where the applications can see them
	volumes      map[string]writes // the writes in each workload volume (by name) and server folder (by path)
	points       map[string]writes // the writes in each restore point, that is, snapshot or kept volume, by name
	albumContent string            // the content of rowsFile in the server folder that may be adopted
	shopVersion  string            // the version that the instance shop-web runs
}

// observe reads the current state of the server.
func (l *life) observe() observation {
	s := observation{acknowledged: l.clients.acknowledgedWrites(), live: writes{}, volumes: map[string]writes{}, points: map[string]writes{}}
	for _, i := range l.server.Instances() {
		if catalogIndex(ownerOf(i.Config)) >= 0 {
			s.instances = append(s.instances, i)
		}
		if i.Name == "shop-web" {
			s.shopVersion = BuildOf(i).Version
		}
	}

	s.volumes[l.ServerFolder] = writesIn(l.server.Folder(rowsFile))
	if slices.ContainsFunc(s.instances, func(i incus.Instance) bool { return ownsLibrary(ownerOf(i.Config)) }) {
		maps.Copy(s.live, s.volumes[l.ServerFolder])
	}

	s.albumContent = l.albumRows()
	s.volumes[l.albumPath()] = writesIn(s.albumContent)
	if slices.ContainsFunc(s.instances, l.mountsAlbum) {
		maps.Copy(s.live, s.volumes[l.albumPath()])
	}

	for _, c := range l.server.Copies() {
		owner, _, _ := strings.Cut(c.Volume.Name, "-")
		tagged, _, _ := strings.Cut(ownerOf(c.Volume.Config), "-") // a replica's volume is tagged with <stack>-<service>
		// The name and the tag must agree, which excludes clones and volumes that only archive snapshots.
		isWorkloadData := catalogIndex(owner) >= 0 && tagged == owner && c.Volume.Config[app.KeyLog] == ""

		switch {
		case c.Snapshot != "":
			addTo(s.points, c.Snapshot, c.Content)
		case strings.HasPrefix(c.Volume.Name, keptVolumePrefix):
			addTo(s.points, c.Volume.Name, c.Content)
		case isWorkloadData:
			addTo(s.volumes, c.Volume.Name, c.Content)
			if s.mounts(c.Volume) {
				s.live.addFrom(c.Content)
			}
		}
	}
	return s
}

func addTo(places map[string]writes, name, content string) {
	if places[name] == nil {
		places[name] = writes{}
	}
	places[name].addFrom(content)
}

// ownerOf returns the name of the stack or App that an instance or volume belongs to, given its config.
func ownerOf(config map[string]string) string {
	return cmp.Or(config[app.KeyStack], config[app.KeyApp])
}

// mounts reports whether an instance on the volume's node mounts the volume or a part of it.
func (s observation) mounts(v incus.StorageVolume) bool {
	for _, i := range s.instances {
		for _, device := range i.Devices {
			source, _, _ := strings.Cut(device["source"], "/")
			if source == v.Name && cmp.Or(v.Location, "none") == cmp.Or(i.Location, "none") {
				return true
			}
		}
	}
	return false
}

func (s observation) instancesOf(owner string) []incus.Instance {
	return slices.DeleteFunc(slices.Clone(s.instances), func(i incus.Instance) bool { return ownerOf(i.Config) != owner })
}

// isActive reports whether an instance has been promoted, as opposed to being a candidate, for example.
func isActive(i incus.Instance) bool { return i.Config[app.KeyPhase] == string(app.Active) }

// namesOf returns the sorted names of the volumes or restore points in places that belong to the workload owner.
func namesOf(places map[string]writes, owner string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(places)), func(name string) bool { return !strings.HasPrefix(name, owner+"-") })
}

func (s observation) pointsOf(owner string) []string { return namesOf(s.points, owner) }

func (s observation) hasVolumeOf(owner string) bool { return len(namesOf(s.volumes, owner)) > 0 }

// locationsOf returns the names of the volumes and restore points that contain a write.
func (s observation) locationsOf(text string) (names []string) {
	for _, places := range []map[string]writes{s.volumes, s.points} {
		for name, has := range places {
			if has[text] {
				names = append(names, name)
			}
		}
	}
	return names
}

func (s observation) contains(text string) bool { return s.live[text] || len(s.locationsOf(text)) > 0 }

// routes returns a route to each data file of each instance. Clients only know a workload once it has been applied under its current name.
func (l *life) routes(now observation) (all []route) {
	for _, w := range l.home.workloads {
		if known := l.applied[w.key()]; known == nil || known.name != w.name {
			continue
		}
		for _, i := range now.instancesOf(w.name) {
			if w.kind != stackType && !isActive(i) { // clients only learn of an App's instance once it is promoted
				continue
			}
			if i.Config[app.KeyHalted] != "" && !w.stopped {
				continue
			}
			way := l.wayTo(w, i, now)
			for _, file := range filesOf(i) {
				way.File = file
				all = append(all, route{w.name, way})
			}
		}
	}
	return all
}

// wayTo returns the preferred network path to an instance. If that path needs a proxy or a dependent App and none is running, it falls back to the
// instance's own address.
func (l *life) wayTo(w *workload, i incus.Instance, now observation) Write {
	at := slices.IndexFunc(w.services, func(s service) bool { return s.name == i.Config[app.KeyService] })
	if at < 0 {
		return Write{Way: ByAddress, Instance: i.Name}
	}
	preferred := Write{Way: w.services[at].way, Instance: i.Name}
	if preferred.Way == ByPort {
		return preferred
	}

	for _, other := range now.instances {
		isProxy := preferred.Way == ByProxy && other.Config[app.KeyService] == "proxy"
		isDependent := preferred.Way == ByDependent && slices.Contains(slices.Collect(maps.Values(app.Uses(other.Config))), i.Config[app.KeyApp])
		if (isProxy || isDependent) && other.Running() && !l.interrupted[keyOf(ownerOf(other.Config))] {
			preferred.Via = other.Name
			return preferred
		}
	}
	return Write{Way: ByAddress, Instance: i.Name}
}

// filesOf returns the files of an instance to which clients write. In most writable top-level mounts, that is rowsFile.
func filesOf(i incus.Instance) (files []string) {
	for _, device := range i.Devices {
		switch at := device["path"]; {
		case device["type"] != "disk", device["readonly"] == "true", at == sharePath:
		case at == "/config":
			files = append(files, "/config/settings.yaml", "/config/app.db")
		case at == "/accounts.db":
			files = append(files, at)
		case at == Library && !ownsLibrary(ownerOf(i.Config)):
		case at != "/" && path.Dir(at) == "/" && !strings.HasPrefix(at, "/."):
			files = append(files, path.Join(at, rowsFile))
		}
	}
	slices.Sort(files)
	return files
}
