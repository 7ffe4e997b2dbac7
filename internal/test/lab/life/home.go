package life

import (
	"maps"
	"slices"
	"strings"
)

// The types of the resources.
const (
	stackType    = "homelabops_stack"
	appType      = "homelabops_app"
	instanceType = "homelabops_instance"
	backupType   = "homelabops_backup"
)

// home holds the user's configuration.
type home struct {
	workloads    []*workload // in the order of catalog
	destinations []string    // the names of the homelabops_backup
}

// workload is a stack, an App or an instance.
type workload struct {
	kind     string
	name     string
	services []service         // an App or an instance has one
	networks string            // of the Compose file
	files    map[string]string // beside the Compose file

	mode          int // a variable of each service
	secret        int
	secretVersion int
	node          string // of the data. It has no effect on a single server.
	follows       bool
	accepted      int    // the major version that the user has written; 0 for none
	upgradeTo     string // of its database
	rehearses     bool
	adopts        bool // its albumFolder
	stopped       bool
	resting       string   // the service with running = false
	backupTo      []string // names of destinations
	drills        bool

	// The user removes these when they have had their effect.
	restorePoint string
	restore      string
	startEmpty   [][2]string // service and path
}

type service struct {
	name, repository, tag string
	replicas              int
	mounts                []mount
	way                   Way    // that clients prefer
	keys                  string // further keys of the Compose file. A service with such keys keeps its name, and its number of replicas.
}

type mount struct {
	source   string // the key of a volume, a path, serverFolder, or empty for an anonymous volume
	path     string
	name     string // of the volume in the Compose file
	imported string // the write in the tar file of import_from
}

// The sources that are no volumes.
const (
	serverFolder = "/SERVER_FOLDER"
	albumFolder  = serverFolder + AlbumSuffix
	share        = "/SHARE"
)

func (m mount) isNamed() bool { return m.source != "" && !strings.Contains(m.source, "/") }

// The repositories whose tag latest moves.
var followed = []string{"life/media", "life/wiki"}

// tags lists the tags of the other repositories. life/keeper has a VOLUME at keeperPath.
var tags = map[string]Flaw{"1.0.0": Sound, "1.1.0": Sound, "1.2.0": Late, "1.3.0": Broken}

const keeperPath = "/state"

const joinsEdge = "{edge: {external: true}}"

// catalog has the workloads as the user first writes them. door is a proxy for the others, with two replicas that roll. shop has each kind of
// volume, and a published port. wiki lends its network. media has its data in a folder of the server, and blog in the VOLUME of its image.
// photos has a folder that it may adopt, and books a PostgreSQL. notes uses the database of shop.
var catalog = []workload{
	{kind: stackType, name: "door", networks: "{default: {name: edge}}", services: []service{
		{name: "proxy", repository: "life/plain", tag: "1.0.0", replicas: 2, keys: `ports: ["PROXY_PORT:8080"]`},
	}},
	{kind: stackType, name: "shop", networks: joinsEdge, backupTo: []string{"offsite"}, node: Nodes[1],
		files: map[string]string{"config/settings.yaml": "color: red\n", "config/app.db": "", "accounts.db": ""},
		services: []service{
			{name: "web", repository: "life/plain", tag: "1.0.0", replicas: 1, way: ByPort,
				keys:   `container_name: shop-web, ports: ["SHOP_PORT:8080"], networks: [default, edge], depends_on: [db]`,
				mounts: []mount{{source: "data", path: "/data"}, {source: "./config", path: "/config"}, {source: "./accounts.db", path: "/accounts.db"}}},
			{name: "db", repository: "life/plain", tag: "1.0.0", replicas: 1, way: ByDependent, keys: `mac_address: "02:00:00:00:73:01"`,
				mounts: []mount{{source: "db", path: "/db"}, {source: "./accounts.db", path: "/accounts.db:ro"}}},
		}},
	{kind: stackType, name: "wiki", networks: joinsEdge, backupTo: []string{"offsite", "second"}, follows: true, services: []service{
		{name: "web", repository: "life/wiki", tag: "latest", replicas: 1, way: ByProxy, keys: "container_name: wiki-web, networks: [edge]",
			mounts: []mount{{source: "pages", path: "/pages"}, {source: "cache", path: "/tmp/cache"}}},
		{name: "side", repository: "life/plain", tag: "1.0.0", replicas: 1, keys: sidecar},
	}},
	{kind: stackType, name: "blog", backupTo: []string{"offsite"}, services: []service{
		{name: "web", repository: "life/keeper", tag: "1.0.0", replicas: 2},
	}},
	{kind: stackType, name: "media", networks: joinsEdge, backupTo: []string{"offsite"}, follows: true, services: []service{
		{name: "web", repository: "life/media", tag: "latest", replicas: 1, way: ByProxy, keys: "container_name: media-web, networks: [edge]",
			mounts: []mount{{source: serverFolder, path: Library}}},
	}},
	{kind: stackType, name: "photos", backupTo: []string{"offsite"}, services: []service{
		{name: "web", repository: "life/plain", tag: "1.0.0", replicas: 1, keys: "stop_grace_period: 20s",
			mounts: []mount{{source: albumFolder, path: Album}, {source: "thumbs", path: "/thumbs"}}},
	}},
	{kind: stackType, name: "books", backupTo: []string{"offsite"}, services: []service{
		{name: "web", repository: "life/plain", tag: "1.0.0", replicas: 1, mounts: []mount{{source: "covers", path: "/covers"}}},
		{name: database, repository: postgres, tag: firstMajor, replicas: 1, keys: "shm_size: 128m", mounts: []mount{{source: "tables", path: DatabasePath}}},
	}},
	{kind: appType, name: "notes", backupTo: []string{"offsite"}, services: []service{
		{repository: "life/plain", tag: "1.0.0", replicas: 1, mounts: []mount{{source: "data", path: "/data"}}},
	}},
	{kind: instanceType, name: "nas", backupTo: []string{"offsite"}, services: []service{
		{repository: "life/plain", tag: "1.0.0", replicas: 1, mounts: []mount{{source: "data", path: "/data"}}},
	}},
}

// sidecar has the keys of a service that has neither a port nor a health check.
const sidecar = `init: true, entrypoint: [sleep, 365d], network_mode: "service:web"`

// otherName follows the name of a renamed workload or destination.
const otherName = "2"

// keyOf returns the name of the resource, which stays when the argument name changes.
func keyOf(name string) string { return strings.TrimSuffix(name, otherName) }

func renamed(name string) string {
	if name == keyOf(name) {
		return name + otherName
	}
	return keyOf(name)
}

func (w *workload) key() string { return keyOf(w.name) }

// placeOf returns the index of a workload in catalog; -1 for any other name.
func placeOf(name string) int {
	return slices.IndexFunc(catalog, func(w workload) bool { return w.name == keyOf(name) })
}

// find returns nil if the home has no such resource.
func (h *home) find(key string) *workload {
	for _, w := range h.workloads {
		if w.key() == key {
			return w
		}
	}
	return nil
}

// put adds a copy of a workload, or replaces the one of the same resource. The copy uses only destinations that the home has.
func (h *home) put(w *workload) {
	h.remove(w.key())
	h.workloads = append(h.workloads, w.clone())
	slices.SortFunc(h.workloads, func(a, b *workload) int { return placeOf(a.name) - placeOf(b.name) })
	h.setDestinations(h.destinations)
}

func (h *home) remove(key string) {
	h.workloads = slices.DeleteFunc(h.workloads, func(w *workload) bool { return w.key() == key })
}

// setDestinations also adapts the workloads.
func (h *home) setDestinations(names []string) {
	h.destinations = names
	for _, w := range h.workloads {
		var present []string
		for _, former := range w.backupTo {
			if at := slices.IndexFunc(names, func(name string) bool { return keyOf(name) == keyOf(former) }); at >= 0 {
				present = append(present, names[at])
			}
		}
		w.backupTo = present
	}
}

// upstreamOf returns nil if a workload has none.
func (h *home) upstreamOf(w *workload) *workload {
	if w.key() != "notes" {
		return nil
	}
	return h.find("shop")
}

func (h *home) clone() *home {
	c := &home{destinations: slices.Clone(h.destinations)}
	for _, w := range h.workloads {
		c.workloads = append(c.workloads, w.clone())
	}
	return c
}

func (w *workload) clone() *workload {
	c := *w
	c.files = maps.Clone(w.files)
	c.backupTo = slices.Clone(w.backupTo)
	c.startEmpty = slices.Clone(w.startEmpty)
	c.services = slices.Clone(w.services)
	for n, s := range c.services {
		c.services[n].mounts = slices.Clone(s.mounts)
	}
	return &c
}

func (w *workload) mounts() (all []mount) {
	for _, s := range w.services {
		all = append(all, s.mounts...)
	}
	return all
}

func (w *workload) hasMountOf(source string) bool {
	return slices.ContainsFunc(w.mounts(), func(m mount) bool { return m.source == source })
}

func (w *workload) hasVolumes() bool {
	isVolume := func(m mount) bool { return !strings.HasPrefix(m.source, "/") || (m.source == albumFolder && w.adopts) }
	return slices.ContainsFunc(w.mounts(), isVolume) || slices.ContainsFunc(w.services, func(s service) bool { return s.repository == "life/keeper" })
}

// ownsLibrary reports whether the folder of the server has the workload's data. The others only note their starts there.
func ownsLibrary(name string) bool { return keyOf(name) == "media" }
