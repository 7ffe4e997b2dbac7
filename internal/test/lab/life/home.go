package life

import (
	"maps"
	"slices"
	"strings"
)

// This file defines the model of the user's Terraform configuration, and the catalog of workloads that the test chooses from. The edits and events
// change this model, and configuration.go renders it.

// The Terraform resource types.
const (
	stackType    = "homelabops_stack"
	appType      = "homelabops_app"
	instanceType = "homelabops_instance"
	backupType   = "homelabops_backup"
)

// home is the user's current configuration.
type home struct {
	workloads    []*workload // in the order of catalog
	destinations []string    // the names of the homelabops_backup resources
}

// workload is a stack, an App or an instance.
type workload struct {
	kind     string // the resource type
	name     string
	services []service         // an App or an instance has exactly one
	networks string            // the top-level networks section of the Compose file
	files    map[string]string // the contents of the files next to the Compose file, by relative path

	mode           int      // the value of the environment variable MODE in each service
	secret         int      // a counter that is part of the secret's value
	secretVersion  int      // determines secrets_wo_version
	node           string   // the node that holds the data; no effect on a standalone server
	followsTags    bool     // follow_tags
	acceptedMajor  int      // the major version that the user has set for the service web; 0 for none
	upgradeTo      string   // upgrade_to of the database service
	rehearses      bool     // rollout.rehearse
	adopts         bool     // adopt_folders lists albumFolder
	stopped        bool     // running = false for the whole workload
	stoppedService string   // the service with running = false
	backupTo       []string // names of destinations
	drills         bool     // backup.drill_every is set

	// These arguments are meant for a single apply. The user removes them once they have taken effect.
	restorePoint string
	restore      string      // backup.restore
	startEmpty   [][2]string // service and path
}

type service struct {
	name, repository, tag string
	replicas              int
	mounts                []mount
	way                   Way    // how clients prefer to reach the service
	extraKeys             string // additional Compose keys; edits never rename, scale or remove a service that has them
}

type mount struct {
	source   string // the key of a named volume, a relative path, a placeholder below, or empty for an anonymous volume
	path     string // the mount point in the instance
	name     string // the volume's explicit name in the Compose file, if any
	imported string // the write that the volume's import_from archive contains, if any
}

// Placeholders in mount.source for two folders on the server and for a network share. composeFile expands them.
const (
	serverFolder = "/SERVER_FOLDER"
	albumFolder  = serverFolder + AlbumSuffix
	share        = "/SHARE"
)

// isNamed reports whether the source is a named volume.
func (m mount) isNamed() bool { return m.source != "" && !strings.Contains(m.source, "/") }

// followedRepositories are the image repositories whose tag "latest" moves during the test.
var followedRepositories = []string{"life/media", "life/wiki"}

// flawByTag lists the fixed tags of the images life/plain and life/keeper, and when each of them fails its health checks.
var flawByTag = map[string]Flaw{"1.0.0": Sound, "1.1.0": Sound, "1.2.0": Late, "1.3.0": Broken}

// keeperPath is the VOLUME that the image life/keeper declares.
const keeperPath = "/state"

const externalEdgeNetwork = "{edge: {external: true}}"

// catalog lists the workloads in their initial form:
//   - door is the proxy for the others, with two replicas and rolling updates.
//   - shop has every kind of volume, and a published port.
//   - wiki has a sidecar that shares the network namespace of its web service.
//   - blog keeps its data in the VOLUME of its image.
//   - media keeps its data in a folder on the server.
//   - photos mounts a folder on the server that it may adopt, that is, copy into a volume.
//   - books has a PostgreSQL database.
//   - notes is an App that has shop's database as its upstream.
//   - nas is a plain instance.
var catalog = []workload{
	{kind: stackType, name: "door", networks: "{default: {name: edge}}", services: []service{
		{name: "proxy", repository: "life/plain", tag: "1.0.0", replicas: 2, extraKeys: `ports: ["PROXY_PORT:8080"]`},
	}},
	{kind: stackType, name: "shop", networks: externalEdgeNetwork, backupTo: []string{"offsite"}, node: Nodes[1],
		files: map[string]string{"config/settings.yaml": "color: red\n", "config/app.db": "", "accounts.db": ""},
		services: []service{
			{name: "web", repository: "life/plain", tag: "1.0.0", replicas: 1, way: ByPort,
				extraKeys: `container_name: shop-web, ports: ["SHOP_PORT:8080"], networks: [default, edge], depends_on: [db]`,
				mounts:    []mount{{source: "data", path: "/data"}, {source: "./config", path: "/config"}, {source: "./accounts.db", path: "/accounts.db"}}},
			{name: "db", repository: "life/plain", tag: "1.0.0", replicas: 1, way: ByDependent, extraKeys: `mac_address: "02:00:00:00:73:01"`,
				mounts: []mount{{source: "db", path: "/db"}, {source: "./accounts.db", path: "/accounts.db:ro"}}},
		}},
	{kind: stackType, name: "wiki", networks: externalEdgeNetwork, backupTo: []string{"offsite", "second"}, followsTags: true, services: []service{
		{name: "web", repository: "life/wiki", tag: "latest", replicas: 1, way: ByProxy, extraKeys: "container_name: wiki-web, networks: [edge]",
			mounts: []mount{{source: "pages", path: "/pages"}, {source: "cache", path: "/tmp/cache"}}},
		{name: "side", repository: "life/plain", tag: "1.0.0", replicas: 1, extraKeys: sidecarKeys},
	}},
	{kind: stackType, name: "blog", backupTo: []string{"offsite"}, services: []service{
		{name: "web", repository: "life/keeper", tag: "1.0.0", replicas: 2},
	}},
	{kind: stackType, name: "media", networks: externalEdgeNetwork, backupTo: []string{"offsite"}, followsTags: true, services: []service{
		{name: "web", repository: "life/media", tag: "latest", replicas: 1, way: ByProxy, extraKeys: "container_name: media-web, networks: [edge]",
			mounts: []mount{{source: serverFolder, path: Library}}},
	}},
	{kind: stackType, name: "photos", backupTo: []string{"offsite"}, services: []service{
		{name: "web", repository: "life/plain", tag: "1.0.0", replicas: 1, extraKeys: "stop_grace_period: 20s",
			mounts: []mount{{source: albumFolder, path: Album}, {source: "thumbs", path: "/thumbs"}}},
	}},
	{kind: stackType, name: "books", backupTo: []string{"offsite"}, services: []service{
		{name: "web", repository: "life/plain", tag: "1.0.0", replicas: 1, mounts: []mount{{source: "covers", path: "/covers"}}},
		{name: database, repository: postgres, tag: firstMajor, replicas: 1, extraKeys: "shm_size: 128m",
			mounts: []mount{{source: "tables", path: DatabasePath}}},
	}},
	{kind: appType, name: "notes", backupTo: []string{"offsite"}, services: []service{
		{repository: "life/plain", tag: "1.0.0", replicas: 1, mounts: []mount{{source: "data", path: "/data"}}},
	}},
	{kind: instanceType, name: "nas", backupTo: []string{"offsite"}, services: []service{
		{repository: "life/plain", tag: "1.0.0", replicas: 1, mounts: []mount{{source: "data", path: "/data"}}},
	}},
}

// sidecarKeys are the Compose keys of a sidecar, which has neither a port nor a health check.
const sidecarKeys = `init: true, entrypoint: [sleep, 365d], network_mode: "service:web"`

// renameSuffix is appended to the name of a workload or backup destination to rename it. A second rename removes the suffix again.
const renameSuffix = "2"

// keyOf returns the Terraform resource name for a workload or destination name. The resource name stays the same across a rename.
func keyOf(name string) string { return strings.TrimSuffix(name, renameSuffix) }

// alternateName returns the name after a rename: it adds or removes renameSuffix.
func alternateName(name string) string {
	if name == keyOf(name) {
		return name + renameSuffix
	}
	return keyOf(name)
}

func (w *workload) key() string { return keyOf(w.name) }

// catalogIndex returns the index of a workload in catalog, or -1 if name is not the name of a workload.
func catalogIndex(name string) int {
	return slices.IndexFunc(catalog, func(w workload) bool { return w.name == keyOf(name) })
}

// find returns the workload with the given resource name, or nil.
func (h *home) find(key string) *workload {
	for _, w := range h.workloads {
		if w.key() == key {
			return w
		}
	}
	return nil
}

// put stores a copy of w, replacing any workload with the same resource name. Backup destinations that are not configured are dropped from the copy.
func (h *home) put(w *workload) {
	h.remove(w.key())
	h.workloads = append(h.workloads, w.clone())
	slices.SortFunc(h.workloads, func(a, b *workload) int { return catalogIndex(a.name) - catalogIndex(b.name) })
	h.setDestinations(h.destinations)
}

func (h *home) remove(key string) {
	h.workloads = slices.DeleteFunc(h.workloads, func(w *workload) bool { return w.key() == key })
}

// setDestinations sets the backup destinations. In each workload, it updates the references to renamed destinations and drops those to removed ones.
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

// upstreamOf returns the workload that w connects to, or nil.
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

// hasVolumes reports whether the workload stores data in Incus volumes, as opposed to only in server folders or shares.
func (w *workload) hasVolumes() bool {
	isVolume := func(m mount) bool { return !strings.HasPrefix(m.source, "/") || (m.source == albumFolder && w.adopts) }
	return slices.ContainsFunc(w.mounts(), isVolume) || slices.ContainsFunc(w.services, func(s service) bool { return s.repository == "life/keeper" })
}

// ownsLibrary reports whether the workload keeps its data in the server folder that is mounted at Library. Other workloads that mount this folder only
// log their starts there.
func ownsLibrary(name string) bool { return keyOf(name) == "media" }
