package life

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// arguments are those of a resource, or of a nested object.
type arguments = map[string]any

// The Compose files. door is a proxy for the others, with two replicas that roll. shop has each kind of volume, a published port, and replicas.
// wiki can be reached only through the proxy, and lends its network. media has its data in a folder of the server.
var composeFiles = map[string]string{
	"door": `services:
  proxy:
    {image: "REGISTRY/life/door:1.0.0", SERVICE, ports: ["PROXY_PORT:8080"], environment: {ROUND: "${ROUND}"},
     deploy: {replicas: 2, update_config: {order: start-first}}}
networks: {default: {name: edge}}
`,
	"shop": `services:
  web:
    {image: "REGISTRY/life/shop:${TAG}", SERVICE, container_name: shop-web, ports: ["SHOP_PORT:8080"], environment: {MODE: "${MODE}"},
     networks: [default, edge], volumes: [data:/data, ./config:/config, ./accounts.db:/accounts.db], depends_on: [db]}
  db:
    {image: "REGISTRY/life/shop:${DB}", SERVICE, mac_address: "02:00:00:00:73:01", volumes: [db:/db, "./accounts.db:/accounts.db:ro"],
     deploy: {placement: {constraints: ["node.hostname == ${NODE}"]}}}
  worker: {image: "REGISTRY/life/door:1.0.0", SERVICE, deploy: {replicas: 2}}
volumes: {data: , db: }
networks: {edge: {external: true}}
`,
	"wiki": `services:
  web: {image: "REGISTRY/life/wiki:latest", SERVICE, container_name: wiki-web, networks: [edge], volumes: [pages:/pages, cache:/tmp/cache]}
  side: {image: "REGISTRY/life/door:1.0.0", restart: always, init: true, entrypoint: [sleep, 365d], network_mode: "service:web"}
volumes: {pages: , cache: }
networks: {edge: {external: true}}
`,
	"media": `services:
  web: {image: "REGISTRY/life/media:latest", SERVICE, container_name: media-web, networks: [edge], volumes: ["SERVER_FOLDER:/library"]}
networks: {edge: {external: true}}
`,
}

// routes are all the ways by which clients write.
var routes = []route{
	{"shop", Write{Way: ByPort, Instance: "shop-web", File: "/data/rows"}},
	{"shop", Write{Way: ByPort, Instance: "shop-web", File: "/config/settings.yaml"}},
	{"shop", Write{Way: ByPort, Instance: "shop-web", File: "/config/app.db"}},
	{"shop", Write{Way: ByProxy, Instance: "shop-web", File: "/accounts.db"}},
	{"shop", Write{Way: ByDependent, Instance: "shop-db", File: "/db/rows"}},
	{"wiki", Write{Way: ByProxy, Instance: "wiki-web", File: "/pages/rows"}},
	{"media", Write{Way: ByProxy, Instance: "media-web", File: "/library/rows"}},
	{"notes", Write{Way: ByAddress, Instance: "notes", File: "/data/rows"}},
	{"nas", Write{Way: ByAddress, Instance: "nas", File: "/data/rows"}},
}

// withVolumes has the main instance of each resource that has volumes.
var withVolumes = map[string]string{"shop": "shop-web", "wiki": "wiki-web", "notes": "notes", "nas": "nas"}

// backedUp are the resources with the argument backup.
var backedUp = []string{"media", "nas", "notes", "shop", "wiki"}

// The tags of life/shop, which the App and the instance use too.
var tags = map[string]Flaw{"1.0.0": Sound, "1.1.0": Sound, "1.2.0": Late, "1.3.0": Broken}

// config is what the user has written.
type config struct {
	Tags      map[string]string // of shop's web, of "db", and of notes and nas
	Mode      string
	Round     int               // of door's updates
	Node      string            // of shop's data. It has no effect on a single server.
	Accepted  string            // the version of media that the user has accepted; empty for the first one
	Rehearses bool              // wiki does
	Returns   map[string]string // restore_point, by resource
	Recovers  bool
	Stopped   string // the resource with running = false
}

func firstConfig() config {
	return config{Tags: map[string]string{"shop": "1.0.0", "db": "1.0.0", "notes": "1.0.0", "nas": "1.0.0"}, Mode: "first", Node: Nodes[1]}
}

func (c config) withTag(name, tag string) config {
	c.Tags = maps.Clone(c.Tags)
	c.Tags[name] = tag
	return c
}

func (c config) returningTo(name, point string) config {
	c.Returns = map[string]string{name: point}
	return c
}

// resources returns the configuration. Each resource comes after those that it depends on.
func (c config) resources(s Settings) []Resource {
	offsite := Resource{Type: "homelabops_backup", Name: "offsite", Arguments: arguments{
		"name": "offsite", "repository": s.Repository, "schedule": "@every 9000h", "keep": arguments{"daily": 7, "weekly": 4, "monthly": 12},
		"secrets_wo": arguments{"RESTIC_PASSWORD": "of the life"}, "secrets_wo_version": 1, "check": arguments{"every": "7d"}, "upload_limit": "1GiB",
	}}
	second := Resource{Type: offsite.Type, Name: "second", Arguments: maps.Clone(offsite.Arguments)}
	maps.Copy(second.Arguments, arguments{"name": second.Name, "repository": s.Repository + SecondRepository})

	shop := c.stack(s, "shop")
	shop.Arguments["variables"] = arguments{"TAG": c.Tags["shop"], "DB": c.Tags["db"], "MODE": c.Mode, "NODE": c.Node}

	door := c.stack(s, "door")
	door.Arguments["variables"] = arguments{"ROUND": fmt.Sprint(c.Round)}

	wiki := c.stack(s, "wiki")
	wiki.Arguments["follow_tags"] = true
	wiki.Arguments["rollout"] = rollout(s, arguments{"rehearse": c.Rehearses})

	media := c.stack(s, "media")
	media.Arguments["follow_tags"] = true
	if c.Accepted != "" {
		media.Arguments["overrides"] = arguments{"web": arguments{"version": c.Accepted}}
	}

	notes := c.single(s, "homelabops_app", "notes")
	notes.After = append(notes.After, "shop")
	maps.Copy(notes.Arguments, arguments{"type": "generic-stateful", "replicas": "1", "upstreams": arguments{"db": arguments{"app": "shop-db"}}})

	nas := c.single(s, "homelabops_instance", "nas")
	if s.Clustered {
		notes.Arguments["deployment_mode"] = "standalone"
		nas.Arguments["node"] = Nodes[2]
	}
	return []Resource{offsite, second, door, shop, wiki, media, notes, nas}
}

func (c config) stack(s Settings, name string) Resource {
	r := c.workload(s, "homelabops_stack", name)
	r.Arguments["files"] = []any{filepath.Join(s.Folder, name, "compose.yaml")}
	return r
}

// single returns an App or an instance.
func (c config) single(s Settings, kind, name string) Resource {
	r := c.workload(s, kind, name)
	maps.Copy(r.Arguments, arguments{
		"image":   s.Registry + "/life/shop:" + c.Tags[name],
		"volumes": arguments{"data": arguments{"path": "/data"}},
		"health":  arguments{"exec": arguments{"command": []any{"sh", HealthCheck}}},
		"rollout": rollout(s, arguments{"allow_downtime": true}),
	})
	return r
}

func (c config) workload(s Settings, kind, name string) Resource {
	r := Resource{Type: kind, Name: name, Arguments: arguments{"name": name, "rollout": rollout(s, arguments{})}}
	if point := c.Returns[name]; point != "" {
		r.Arguments["restore_point"] = point
	}
	if c.Stopped == name {
		r.Arguments["running"] = false
	}
	if !slices.Contains(backedUp, name) {
		return r
	}
	backup := arguments{"to": "offsite"}
	r.After = []string{"offsite"}
	switch name {
	case "media":
		backup["folders"] = []any{s.ServerFolder}
	case "wiki":
		maps.Copy(backup, arguments{"exclude": []any{"cache", "pages/*.tmp"}, "also_to": []any{"second"}})
		r.After = append(r.After, "second")
	case "notes":
		backup["exclude_caches"] = true
	}
	if c.Recovers {
		backup["restore"] = "latest"
	}
	r.Arguments["backup"] = backup
	return r
}

func rollout(s Settings, more arguments) arguments {
	maps.Copy(more, arguments{"min_healthy_time": "1s", "settle_time": "1s", "healthy_deadline": s.Deadline})
	return more
}

func (l *life) writeFiles() {
	fill := strings.NewReplacer(
		"SERVICE", "restart: always, healthcheck: {test: [CMD, sh, "+HealthCheck+"]}", "REGISTRY", l.Registry, "SERVER_FOLDER", l.ServerFolder,
		"PROXY_PORT", fmt.Sprint(ProxyPort), "SHOP_PORT", fmt.Sprint(ShopPort),
	)
	for name, text := range composeFiles {
		l.writeFile(name+"/compose.yaml", fill.Replace(text))
	}
	l.writeFile("shop/config/settings.yaml", "color: red\n")
	l.writeFile("shop/config/app.db", "")
	l.writeFile("shop/accounts.db", "")
}

func (l *life) writeFile(name, content string) {
	file := filepath.Join(l.Folder, name)
	l.must(os.MkdirAll(filepath.Dir(file), 0o755))
	l.must(os.WriteFile(file, []byte(content), 0o644))
}
