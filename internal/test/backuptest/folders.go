package backuptest

import (
	"context"
	"maps"
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/backups"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// The folders of the server have only regular files, and one file system each.

// Append adds to a file of the server, and returns its content.
func (a *Agents) Append(file, text string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if text != "" {
		a.files[file] += text
	}
	return a.files[file]
}

// Folder returns the files in a folder of the server, by paths such as "/2024/a.jpg".
func (a *Agents) Folder(folder string) map[string]string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return below(a.files, folder)
}

// Erase deletes the files in a folder of the server.
func (a *Agents) Erase(folder string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.files, func(file, _ string) bool { return app.Within(file, folder) })
}

func below(files map[string]string, folder string) map[string]string {
	found := map[string]string{}
	for file, content := range files {
		if rest, is := strings.CutPrefix(file, strings.TrimSuffix(folder, "/")+"/"); is {
			found["/"+rest] = content
		}
	}
	return found
}

// deviceOf returns the disk that has a path of the agent; nil for its own.
func (m *machine) deviceOf(file string) map[string]string {
	own, _ := m.server.Instance(m.instance)
	for _, device := range own.Devices {
		if device["type"] == "disk" && device["path"] != "/" && app.Within(file, device["path"]) {
			return device
		}
	}
	return nil
}

// edit calls change with the files of the mount that has a folder of the agent, and with the path of that folder among them.
func (m *machine) edit(folder string, change func(files map[string]string, at string)) {
	device := m.deviceOf(folder)
	inside := path.Join("/", strings.TrimPrefix(folder, device["path"]))
	if app.IsHostPath(device) {
		m.Agents.mu.Lock()
		defer m.Agents.mu.Unlock()
		change(m.Agents.files, path.Join(device["source"], inside))
		return
	}
	if data, mounted := m.server.ReadMounted(m.instance, device["path"]); mounted {
		files := data.Files()
		change(files, inside)
		if !maps.Equal(files, data.Files()) {
			m.server.WriteMounted(m.instance, device["path"], data.Without(func(string) bool { return true }).With(files))
		}
	}
}

func (m *machine) filesIn(folder string) (found map[string]string) {
	m.edit(folder, func(files map[string]string, at string) { found = below(files, at) })
	return found
}

func (m *machine) Mounts(string) (backup.Mounts, error) { return backup.Mounts{"/": "memory"}, nil }

func (m *machine) MakeFolder(string) error { return nil }

func (m *machine) HasFiles(_ context.Context, folder string) (bool, error) {
	files := m.filesIn(folder)
	maps.DeleteFunc(files, func(file, _ string) bool { return strings.Contains(file, "/"+backups.DownloadPrefix) })
	return len(files) > 0, nil
}

func (m *machine) Look(file string) (backups.Entry, bool) {
	if content, exists := m.filesIn(path.Dir(file))["/"+path.Base(file)]; exists {
		return backups.Entry{Size: int64(len(content))}, true
	}
	return backups.Entry{Folder: true}, len(m.filesIn(file)) > 0
}

func (m *machine) Merge(from, to string) error {
	moved := m.filesIn(from)
	m.edit(to, func(files map[string]string, at string) {
		for file, content := range moved {
			if _, taken := files[path.Join(at, file)]; !taken {
				files[path.Join(at, file)] = content
			}
		}
	})
	return m.RemoveAll(from)
}

func (m *machine) RemoveAll(folder string) error {
	m.edit(folder, func(files map[string]string, at string) {
		maps.DeleteFunc(files, func(file, _ string) bool { return app.Within(file, at) })
	})
	return nil
}
