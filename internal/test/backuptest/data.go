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

func (m *machine) backUp(r *Repository, c call) ([]byte, error) {
	zone, err := time.LoadLocation(m.secrets.Settings.TimeZone)
	if err != nil {
		return nil, err
	}
	if r.room > 0 && len(r.snapshots) >= r.room {
		c.hear("Save(<data/0123456789>) failed: write /repository/data/01/0123456789: no space left on device")
		return nil, exit(1)
	}
	folder := c.words[0]
	s := Snapshot{
		ID: r.newID(), Owner: c.flags["--host"][0], Time: m.clock.Now().In(zone), Tags: c.flags["--tag"], Volumes: map[string]incustest.VolumeData{},
		folder: folder, manifest: m.read(path.Join(folder, backup.ManifestFile)),
	}
	own, _ := m.server.Instance(m.instance)
	for _, device := range own.Devices {
		at := device["path"]
		if path.Dir(at) != folder {
			continue
		}
		data, _ := m.server.ReadMounted(m.instance, at)
		if app.IsHostPath(device) {
			data = data.With(m.Folder(device["source"]))
		}
		s.Volumes[path.Base(at)] = data.Without(c.excludes(at, data.Files()))
	}
	present := len(s.Files())
	s.Volumes = without(s.Volumes, r.unreadable)
	s.read = len(s.Files()) + 1
	r.snapshots = append(r.snapshots, s)
	output := fmt.Appendf(nil, "snapshot %s saved\n", s.ID)
	if len(s.Files()) < present {
		return output, exit(backups.Incomplete)
	}
	return output, nil
}

// excludes returns a test for the files of a mount. In a pattern, ** is like *.
func (c call) excludes(mount string, files map[string]string) func(string) bool {
	return func(file string) bool {
		for ; file != "/"; file = path.Dir(file) {
			_, tagged := files[path.Join(path.Dir(file), "CACHEDIR.TAG")]
			matches := func(pattern string) bool {
				is, _ := path.Match(pattern, mount+file) // the provider has checked it
				return is
			}
			if (tagged && c.flags["--exclude-caches"] != nil) || slices.ContainsFunc(c.flags["--exclude"], matches) {
				return true
			}
		}
		return false
	}
}

func (m *machine) restore(r *Repository, c call) error {
	id, folder, _ := strings.Cut(c.words[0], ":")
	at, err := r.find(id)
	if err != nil {
		return err
	}
	s := r.snapshots[at]
	if folder != s.folder {
		return fmt.Errorf("path %s: not found", folder)
	}
	failures := 0
	for _, include := range c.flags["--include"] {
		name, below, _ := strings.Cut(strings.TrimPrefix(include, "/"), "/")
		target := path.Join(c.flags["--target"][0], name)
		data := s.Volumes[name].Without(func(file string) bool { return !app.Within(file, "/"+below) })
		wanted, have := data.Files(), m.filesIn(target)
		if have == nil {
			return fmt.Errorf("%s was unmounted", target)
		}
		cut := false
		for _, file := range slices.Sorted(maps.Keys(wanted)) {
			if path.Base(file) == r.withNTACL && !slices.Contains(c.flags["--exclude-xattr"], "security.NTACL") {
				failures++
				message := fmt.Sprintf("xattr.LSet %s security.NTACL: operation not permitted", target+file)
				c.hear(fmt.Sprintf(`{"message_type":"error","error":{"message":%q},"item":%q}`, message, "/"+name+file))
			}
			switch content, has := have[file]; {
			case cut, has && content == wanted[file]:
			case path.Base(file) == r.damaged:
				failures++
				c.hear(fmt.Sprintf(`{"message_type":"error","error":{"message":"ciphertext verification failed"},"item":%q}`, "/"+name+file))
			default:
				have[file] = wanted[file]
				r.downloads++
				cut = r.downloads == r.cutAfter
			}
		}
		m.server.WriteMounted(m.instance, target, data.Without(func(file string) bool { return have[file] != wanted[file] }))
		m.edit(target, func(files map[string]string, at string) { addFiles(files, at, have) })
		if cut {
			c.hear("Load(<data/0123456789>, 1, 0) returned error, retrying after 9h0m0s: connection refused")
			return exit(1)
		}
	}
	if failures > 0 {
		c.hear(fmt.Sprintf(`{"message_type":"exit_error","code":1,"message":"Fatal: There were %d errors\n"}`, failures))
		return exit(1)
	}
	return nil
}

func addFiles(files map[string]string, folder string, more map[string]string) {
	for file, content := range more {
		files[path.Join(folder, file)] = content
	}
}
