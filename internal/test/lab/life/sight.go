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

// backupPoint begins the name of a backup in restore_point, and of the temporary snapshots of its download.
const backupPoint = "backup."

// keptVolume begins the name of a volume with what a service has written during a move that failed.
const keptVolume = "old-"

// rowsFile is the file in each mount to which clients write.
const rowsFile = "rows"

// sight is the server at one moment.
type sight struct {
	owed      map[string]string // the clients' record, from just before
	instances []incus.Instance  // of the workloads
	live      writes            // in the mounts of these instances
	volumes   map[string]writes // those of the workloads by their names, and the folder of the server
	points    map[string]writes // the snapshots and the kept volumes, by their names
	album     string            // what the rows in that folder are
	version   string            // of shop-web
}

func (l *life) look() sight {
	s := sight{owed: l.clients.record(), live: writes{}, volumes: map[string]writes{}, points: map[string]writes{}}
	for _, i := range l.server.Instances() {
		if placeOf(ownerOf(i.Config)) >= 0 {
			s.instances = append(s.instances, i)
		}
		if i.Name == "shop-web" {
			s.version = BuildOf(i).Version
		}
	}

	s.volumes[l.ServerFolder] = writesIn(l.server.Folder(rowsFile))
	if slices.ContainsFunc(s.instances, func(i incus.Instance) bool { return ownsLibrary(ownerOf(i.Config)) }) {
		maps.Copy(s.live, s.volumes[l.ServerFolder])
	}

	s.album = l.albumRows()
	s.volumes[l.album()] = writesIn(s.album)
	if slices.ContainsFunc(s.instances, l.mountsAlbum) {
		maps.Copy(s.live, s.volumes[l.album()])
	}

	for _, c := range l.server.Copies() {
		owner, _, _ := strings.Cut(c.Volume.Name, "-")
		tagged, _, _ := strings.Cut(ownerOf(c.Volume.Config), "-") // that of a replica has the App of its service
		switch {
		case c.Snapshot != "":
			addTo(s.points, c.Snapshot, c.Content)
		case strings.HasPrefix(c.Volume.Name, keptVolume):
			addTo(s.points, c.Volume.Name, c.Content)
		case placeOf(owner) >= 0 && tagged == owner && c.Volume.Config[app.KeyLog] == "": // no spare, and no clone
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

// ownerOf returns the name of the workload with an instance or a volume.
func ownerOf(config map[string]string) string {
	return cmp.Or(config[app.KeyStack], config[app.KeyApp])
}

func (s sight) mounts(v incus.StorageVolume) bool {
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

func (s sight) instancesOf(owner string) []incus.Instance {
	return slices.DeleteFunc(slices.Clone(s.instances), func(i incus.Instance) bool { return ownerOf(i.Config) != owner })
}

func isActive(i incus.Instance) bool { return i.Config[app.KeyPhase] == string(app.Active) }

func namesOf(places map[string]writes, owner string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(places)), func(name string) bool { return !strings.HasPrefix(name, owner+"-") })
}

func (s sight) pointsOf(owner string) []string { return namesOf(s.points, owner) }

func (s sight) hasVolumeOf(owner string) bool { return len(namesOf(s.volumes, owner)) > 0 }

// holders returns the names of the volumes and the restore points that have a write.
func (s sight) holders(text string) (names []string) {
	for _, places := range []map[string]writes{s.volumes, s.points} {
		for name, has := range places {
			if has[text] {
				names = append(names, name)
			}
		}
	}
	return names
}

func (s sight) has(text string) bool { return s.live[text] || len(s.holders(text)) > 0 }

// routes returns a way to each file with data. Clients know only of the workloads that have been created.
func (l *life) routes(now sight) (all []route) {
	for _, w := range l.home.workloads {
		if known := l.applied[w.key()]; known == nil || known.name != w.name {
			continue
		}
		for _, i := range now.instancesOf(w.name) {
			if w.kind != stackType && !isActive(i) { // an App announces only what it has promoted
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

// wayTo returns the way that the clients of a service prefer, if the App between them runs.
func (l *life) wayTo(w *workload, i incus.Instance, now sight) Write {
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

// filesOf returns the files of an instance to which clients write.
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
