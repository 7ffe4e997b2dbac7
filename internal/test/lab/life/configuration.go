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

// This file renders the test's model of the configuration (type home) as Terraform resources and Compose files.

// arguments holds the arguments of a resource, or of a nested object.
type arguments = map[string]any

// secretMarker is part of every secret, so that a leak can be found by searching the output.
const secretMarker = "canary-"

// The resource type and the name of the network that the App and the instance are attached to.
const (
	networkType = "homelabops_network"
	appNetwork  = "hl-life"
)

// resources returns all resources of the configuration, dependencies first.
func (l *life) resources() (all []Resource) {
	for _, name := range l.home.destinations {
		all = append(all, Resource{Type: backupType, Name: keyOf(name), Arguments: arguments{
			"name": name, "repository": l.destination(name).Repository, "schedule": "@every 9000h", "upload_limit": "1GiB",
			"keep": arguments{"daily": 7, "weekly": 4, "monthly": 12}, "check": arguments{"every": "2d"},
			"secrets_wo": arguments{"RESTIC_PASSWORD": secretMarker + "of-restic"}, "secrets_wo_version": 1,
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
	rollout := arguments{"min_healthy_time": "1s", "healthy_deadline": l.Deadline, "rehearse": w.rehearses}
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

// backupArgument returns the value of a workload's backup argument. w.backupTo must not be empty.
func (l *life) backupArgument(w *workload) arguments {
	backup := arguments{"to": w.backupTo[0], "exclude_caches": w.kind == appType}
	if len(w.backupTo) > 1 {
		backup["also_to"] = []any{w.backupTo[1]}
	}
	if ownsLibrary(w.name) {
		backup["folders"] = []any{l.ServerFolder}
	}
	if w.hasMountOf(albumFolder) && !l.hasAdopted(w) {
		backup["folders"] = []any{l.albumPath()}
	}

	var excluded []any
	if w.hasMountOf("cache") && w.hasMountOf("pages") {
		excluded = append(excluded, "cache", "pages/*.tmp")
	}
	if w.hasMountOf(serverFolder) && !ownsLibrary(w.name) {
		excluded = append(excluded, l.ServerFolder)
	}
	if w.hasMountOf(share) {
		excluded = append(excluded, "//nas/media")
	}
	if len(excluded) > 0 {
		backup["exclude"] = excluded
	}

	if w.drills {
		backup["drill_every"] = "2d"
	}
	if w.restore != "" {
		backup["restore"] = w.restore
	}
	return backup
}

// stackArguments returns the arguments that are specific to a homelabops_stack.
func (l *life) stackArguments(w *workload) arguments {
	overrides := map[string]arguments{}
	for _, s := range w.services {
		overrides[s.name] = arguments{}
	}
	if w.acceptedMajor > 0 {
		overrides["web"]["version"] = fmt.Sprint(w.acceptedMajor)
	}
	if w.upgradeTo != "" {
		overrides[database]["upgrade_to"] = w.upgradeTo
	}
	if override := overrides[w.stoppedService]; override != nil {
		override["running"] = false
	}
	for _, entry := range w.startEmpty {
		serviceName, mountPath := entry[0], entry[1]
		if override := overrides[serviceName]; override != nil {
			paths, _ := override["start_empty"].([]any)
			override["start_empty"] = append(paths, mountPath)
		}
	}

	nonEmptyOverrides := arguments{}
	for name, override := range overrides {
		if len(override) > 0 {
			nonEmptyOverrides[name] = override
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
		adopted = append(adopted, l.albumPath())
	}

	return arguments{
		"adopt_folders": adopted,
		"files":         []any{l.pathOf(w, "compose.yaml")}, "variables": arguments{"MODE": fmt.Sprint(w.mode)}, "follow_tags": w.followsTags,
		"secrets_wo": arguments{"PASSWORD": fmt.Sprint(secretMarker, w.secret, "-of-", w.key())}, "secrets_wo_version": w.secretVersion + 1,
		"overrides": nonEmptyOverrides, "volumes": volumes,
	}
}

// singleArguments returns the arguments that are specific to a homelabops_app or homelabops_instance.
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

// writeFiles recreates the directory of each stack, with its Compose file, its other files and the archives to import.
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

// archiveOf returns a tar archive that contains rowsFile with the given content.
func (l *life) archiveOf(rows string) string {
	var archive bytes.Buffer
	writer := tar.NewWriter(&archive)
	l.must(writer.WriteHeader(&tar.Header{Name: rowsFile, Mode: 0o644, Size: int64(len(rows))}))
	_, err := writer.Write([]byte(rows))
	l.must(err)
	l.must(writer.Close())
	return archive.String()
}

// composeFile returns the text of a stack's Compose file, with the placeholders for paths and ports expanded.
func (l *life) composeFile(w *workload) string {
	text := "services:\n"
	for _, s := range w.services {
		text += fmt.Sprintf("  %s: {%s}\n", s.name, strings.Join(l.composeKeys(w, s), ", "))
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

// composeKeys returns the "key: value" entries of a service in the Compose file.
func (l *life) composeKeys(w *workload, s service) []string {
	keys := []string{fmt.Sprintf("image: %q", l.imageOf(s)), "restart: always"}
	if s.extraKeys != "" {
		keys = append(keys, s.extraKeys)
	}
	if s.extraKeys == sidecarKeys {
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
