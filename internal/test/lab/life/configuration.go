package life

import (
	"archive/tar"
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
)

// This file turns a home into resources and files.

// arguments holds the arguments of a resource, or of a nested object.
type arguments = map[string]any

// secretWord is a part of each secret.
const secretWord = "canary-"

// The App and the instance of a home are on a network of this type and name.
const (
	networkType = "homelabops_network"
	appNetwork  = "hl-life"
)

func (l *life) resources() (all []Resource) {
	for _, name := range l.home.destinations {
		all = append(all, Resource{Type: backupType, Name: keyOf(name), Arguments: arguments{
			"name": name, "repository": l.destination(name).Repository, "schedule": "@every 9000h", "upload_limit": "1GiB",
			"keep": arguments{"daily": 7, "weekly": 4, "monthly": 12}, "check": arguments{"every": "2d"},
			"secrets_wo": arguments{"RESTIC_PASSWORD": secretWord + "of-restic"}, "secrets_wo_version": 1,
		}})
	}
	all = append(all, Resource{Type: networkType, Name: appNetwork, Arguments: arguments{"name": appNetwork}})
	for _, w := range l.home.workloads {
		all = append(all, l.resource(w))
	}
	return append(all, l.monitorResource()...)
}

func (l *life) destination(name string) Destination {
	return Destination{Agent: "backup-" + name, Repository: l.Repository + keyOf(name) + "/"}
}

func (l *life) resource(w *workload) Resource {
	rollout := arguments{"min_healthy_time": "1s", "settle_time": "1s", "healthy_deadline": l.Deadline, "rehearse": w.rehearses}
	r := Resource{Type: w.kind, Name: w.key(), Arguments: arguments{"name": w.name, "renamed_from": "", "rollout": rollout}}
	if w.restorePoint != "" {
		r.Arguments["restore_point"] = w.restorePoint
	}
	if w.stopped {
		r.Arguments["running"] = false
	}

	if len(w.backupTo) > 0 {
		r.Arguments["backup"] = l.backupArgument(w)
	}
	for _, name := range w.backupTo {
		r.After = append(r.After, keyOf(name))
	}
	if upstream := l.home.upstreamOf(w); upstream != nil {
		r.Arguments["upstreams"] = arguments{"db": arguments{"app": upstream.name + "-db"}}
		r.After = append(r.After, upstream.key())
	}

	if w.kind == stackType {
		maps.Copy(r.Arguments, l.stackArguments(w))
	} else {
		rollout["allow_downtime"] = true
		maps.Copy(r.Arguments, l.singleArguments(w))
		r.Arguments["network"] = appNetwork
		r.After = append(r.After, appNetwork)
	}
	return r
}

func (l *life) backupArgument(w *workload) arguments {
	backup := arguments{"to": w.backupTo[0], "exclude_caches": w.kind == appType}
	if len(w.backupTo) > 1 {
		backup["also_to"] = []any{w.backupTo[1]}
	}
	if ownsLibrary(w.name) {
		backup["folders"] = []any{l.ServerFolder}
	}
	if w.hasMountOf(albumFolder) && !l.hasAdopted(w) {
		backup["folders"] = []any{l.album()}
	}
	if w.hasMountOf("cache") && w.hasMountOf("pages") {
		backup["exclude"] = []any{"cache", "pages/*.tmp"}
	}
	if w.drills {
		backup["drill_every"] = "2d"
	}
	if w.restore != "" {
		backup["restore"] = w.restore
	}
	return backup
}

func (l *life) stackArguments(w *workload) arguments {
	overrides := map[string]arguments{}
	for _, s := range w.services {
		overrides[s.name] = arguments{}
	}
	if w.accepted > 0 {
		overrides["web"]["version"] = fmt.Sprint(w.accepted)
	}
	if w.upgradeTo != "" {
		overrides[database]["upgrade_to"] = w.upgradeTo
	}
	if of := overrides[w.resting]; of != nil {
		of["running"] = false
	}
	for _, one := range w.startEmpty {
		if of := overrides[one[0]]; of != nil {
			paths, _ := of["start_empty"].([]any)
			of["start_empty"] = append(paths, one[1])
		}
	}
	written := arguments{}
	for name, one := range overrides {
		if len(one) > 0 {
			written[name] = one
		}
	}

	volumes := arguments{}
	for _, m := range w.mounts() {
		if m.imported != "" {
			volumes[m.source] = arguments{"import_from": l.pathOf(w, m.source+".tar")}
		}
	}

	adopted := []any{}
	if w.adopts {
		adopted = append(adopted, l.album())
	}

	return arguments{
		"adopt_folders": adopted,
		"files":         []any{l.pathOf(w, "compose.yaml")}, "variables": arguments{"MODE": fmt.Sprint(w.mode)}, "follow_tags": w.follows,
		"secrets_wo": arguments{"PASSWORD": fmt.Sprint(secretWord, w.secret, "-of-", w.key())}, "secrets_wo_version": w.secretVersion + 1,
		"overrides": written, "volumes": volumes,
	}
}

// singleArguments returns those of an App or an instance.
func (l *life) singleArguments(w *workload) arguments {
	s := w.services[0]
	volumes := arguments{}
	for _, m := range s.mounts {
		volumes[m.source] = arguments{"path": m.path}
	}
	all := arguments{
		"image": l.imageOf(s), "volumes": volumes, "environment": arguments{"MODE": fmt.Sprint(w.mode)},
		"health": arguments{"exec": arguments{"command": []any{"sh", HealthCheck}}},
	}

	if w.kind == appType {
		all["type"] = "generic-stateful"
		all["replicas"] = fmt.Sprint(s.replicas)
	}
	if l.Clustered && w.kind == appType {
		all["deployment_mode"] = "standalone"
	}
	if l.Clustered && w.kind == instanceType {
		all["node"] = Nodes[2]
	}
	return all
}

func (l *life) imageOf(s service) string { return l.Registry + "/" + s.repository + ":" + s.tag }

func (l *life) pathOf(w *workload, file string) string { return filepath.Join(l.Folder, w.key(), file) }

// writeFiles replaces the folder of each stack.
func (l *life) writeFiles() {
	for _, w := range l.home.workloads {
		if w.kind != stackType {
			continue
		}
		l.must(os.RemoveAll(l.pathOf(w, "")))
		l.writeFile(l.pathOf(w, "compose.yaml"), l.composeFile(w))
		for name, content := range w.files {
			l.writeFile(l.pathOf(w, name), content)
		}
		for _, m := range w.mounts() {
			if m.imported != "" {
				l.writeFile(l.pathOf(w, m.source+".tar"), l.archiveOf(m.imported))
			}
		}
	}
}

func (l *life) writeFile(file, content string) {
	l.must(os.MkdirAll(filepath.Dir(file), 0o755))
	l.must(os.WriteFile(file, []byte(content), 0o644))
}

func (l *life) archiveOf(rows string) string {
	var archive bytes.Buffer
	writer := tar.NewWriter(&archive)
	l.must(writer.WriteHeader(&tar.Header{Name: rowsFile, Mode: 0o644, Size: int64(len(rows))}))
	_, err := writer.Write([]byte(rows))
	l.must(err)
	l.must(writer.Close())
	return archive.String()
}

func (l *life) composeFile(w *workload) string {
	text := "services:\n"
	for _, s := range w.services {
		text += fmt.Sprintf("  %s: {%s}\n", s.name, strings.Join(l.keysOf(w, s), ", "))
	}

	var volumes []string
	for _, m := range w.mounts() {
		if m.name != "" {
			volumes = append(volumes, fmt.Sprintf("%s: {name: %s}", m.source, m.name))
		} else if m.isNamed() {
			volumes = append(volumes, m.source+": {}")
		}
	}
	if w.hasMountOf(share) {
		volumes = append(volumes, `nas: {driver_opts: {type: cifs, device: //nas/media, o: "username=home,password=${PASSWORD}"}}`)
	}
	text += "volumes: {" + strings.Join(volumes, ", ") + "}\n"
	if w.networks != "" {
		text += "networks: " + w.networks + "\n"
	}

	return strings.NewReplacer(share, "nas", serverFolder, l.ServerFolder,
		"PROXY_PORT", fmt.Sprint(ProxyPort), "SHOP_PORT", fmt.Sprint(ShopPort)).Replace(text)
}

func (l *life) keysOf(w *workload, s service) []string {
	keys := []string{fmt.Sprintf("image: %q", l.imageOf(s)), "restart: always"}
	if s.keys != "" {
		keys = append(keys, s.keys)
	}
	if s.keys == sidecar {
		return keys
	}
	keys = append(keys, "healthcheck: {test: [CMD, sh, "+HealthCheck+"]}", `environment: {MODE: "${MODE}", LOGIN: "${PASSWORD}"}`)

	var mounts []string
	for _, m := range s.mounts {
		mounts = append(mounts, fmt.Sprintf("%q", strings.TrimPrefix(m.source+":"+m.path, ":")))
	}
	keys = append(keys, "volumes: ["+strings.Join(mounts, ", ")+"]")

	switch {
	case s.name == "proxy":
		keys = append(keys, fmt.Sprintf("deploy: {replicas: %d, update_config: {order: start-first}}", s.replicas))
	case s.name == "db":
		keys = append(keys, fmt.Sprintf(`deploy: {placement: {constraints: ["node.hostname == %s"]}}`, w.node))
	case s.replicas > 1:
		keys = append(keys, fmt.Sprintf("deploy: {replicas: %d}", s.replicas))
	}
	return keys
}
