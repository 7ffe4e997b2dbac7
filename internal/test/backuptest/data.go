package backuptest

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/backups"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file simulates the two restic commands that transfer data, backup and restore, including the faults that a test can inject through the methods of
// Repository.

// backUp simulates `restic backup FOLDER`. It saves a snapshot of the volumes and server folders that are mounted directly below FOLDER. The caller
// holds r.mu.
func (m *machine) backUp(r *Repository, c call) ([]byte, error) {
	zone, err := time.LoadLocation(m.secrets.Settings.TimeZone)
	if err != nil {
		return nil, err
	}
	if r.maxSnapshots > 0 && len(r.snapshots) >= r.maxSnapshots {
		c.stderr("Save(<data/0123456789>) failed: write /repository/data/01/0123456789: no space left on device")
		return nil, exitError(1)
	}

	folder := c.positional[0]
	snapshot := Snapshot{
		ID: r.newID(), Owner: c.flags["--host"][0], Time: m.clock.Now().In(zone), Tags: c.flags["--tag"], Volumes: map[string]incustest.VolumeData{},
		folder: folder, manifest: m.read(path.Join(folder, backup.ManifestFile)),
	}
	agent, _ := m.server.Instance(m.instance)
	for _, device := range agent.Devices {
		mountPath := device["path"]
		if path.Dir(mountPath) != folder {
			continue
		}
		data, _ := m.server.ReadMounted(m.instance, mountPath)
		if app.IsHostPath(device) {
			data = data.With(m.Folder(device["source"]))
		}
		snapshot.Volumes[path.Base(mountPath)] = data.Without(c.excludes(mountPath, data.Files()))
	}

	filesFound := len(snapshot.Files())
	snapshot.Volumes = withoutFile(snapshot.Volumes, r.unreadable)
	snapshot.filesRead = len(snapshot.Files()) + 1 // including the manifest
	r.snapshots = append(r.snapshots, snapshot)

	output := fmt.Appendf(nil, "snapshot %s saved\n", snapshot.ID)
	if len(snapshot.Files()) < filesFound {
		return output, exitError(backups.ExitIncomplete)
	}
	return output, nil
}

// excludes returns a function that reports whether --exclude or --exclude-caches excludes a file of the given mount. Unlike in restic, ** in a pattern
// behaves like *.
func (c call) excludes(mount string, files map[string]string) func(string) bool {
	return func(file string) bool {
		for ; file != "/"; file = path.Dir(file) {
			_, tagged := files[path.Join(path.Dir(file), "CACHEDIR.TAG")]
			matches := func(pattern string) bool {
				matched, _ := path.Match(pattern, mount+file) // the provider has validated the pattern
				return matched
			}
			if (tagged && c.flags["--exclude-caches"] != nil) || slices.ContainsFunc(c.flags["--exclude"], matches) {
				return true
			}
		}
		return false
	}
}

// restore simulates `restic restore ID:FOLDER --target DIR --include PATH...`. It skips files that already have the right content, so a repeated restore
// resumes where the previous one stopped. The caller holds r.mu.
func (m *machine) restore(r *Repository, c call) error {
	id, folder, _ := strings.Cut(c.positional[0], ":")
	index, err := r.find(id)
	if err != nil {
		return err
	}
	snapshot := r.snapshots[index]
	if folder != snapshot.folder {
		return fmt.Errorf("path %s: not found", folder)
	}

	failures := 0
	for _, include := range c.flags["--include"] {
		name, below, _ := strings.Cut(strings.TrimPrefix(include, "/"), "/")
		target := path.Join(c.flags["--target"][0], name)
		data := snapshot.Volumes[name].Without(func(file string) bool { return !app.PathIsWithin(file, "/"+below) })
		wanted, present := data.Files(), m.filesIn(target)
		if present == nil {
			return fmt.Errorf("%s was unmounted", target)
		}

		disconnected := false
		for _, file := range slices.Sorted(maps.Keys(wanted)) {
			if path.Base(file) == r.withNTACL && !slices.Contains(c.flags["--exclude-xattr"], "security.NTACL") {
				failures++
				message := fmt.Sprintf("xattr.LSet %s security.NTACL: operation not permitted", target+file)
				c.stderr(fmt.Sprintf(`{"message_type":"error","error":{"message":%q},"item":%q}`, message, "/"+name+file))
			}
			switch content, has := present[file]; {
			case disconnected, has && content == wanted[file]: // nothing is downloaded
			case path.Base(file) == r.damaged:
				failures++
				c.stderr(fmt.Sprintf(`{"message_type":"error","error":{"message":"ciphertext verification failed"},"item":%q}`, "/"+name+file))
			default:
				present[file] = wanted[file]
				r.downloads++
				disconnected = r.downloads == r.cutAfter
			}
		}

		// The target may be a volume or a server folder, so store the files through both paths.
		m.server.WriteMounted(m.instance, target, data.Without(func(file string) bool { return present[file] != wanted[file] }))
		m.editFiles(target, func(files map[string]string, index string) { addFiles(files, index, present) })
		if disconnected {
			c.stderr("Load(<data/0123456789>, 1, 0) returned error, retrying after 9h0m0s: connection refused")
			return exitError(1)
		}
	}

	if failures > 0 {
		c.stderr(fmt.Sprintf(`{"message_type":"exit_error","code":1,"message":"Fatal: There were %d errors\n"}`, failures))
		return exitError(1)
	}
	return nil
}

// addFiles adds the files in more to files, with folder prepended to their paths.
func addFiles(files map[string]string, folder string, more map[string]string) {
	for file, content := range more {
		files[path.Join(folder, file)] = content
	}
}
