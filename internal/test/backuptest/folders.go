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

// This file simulates the folders on the server that workloads bind-mount, and the methods of backups.Machine that access mounted folders and
// volumes. Files are stored as a map from path to content, so there are only regular files, no empty folders and no nested file systems.

// Append appends text to a file on the server, and returns the file's content. With an empty text, it only reads the file.
func (a *Agents) Append(file, text string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if text != "" {
		a.files[file] += text
	}
	return a.files[file]
}

// Folder returns the contents of the files in a folder on the server, keyed by paths within that folder, such as "/2024/a.jpg".
func (a *Agents) Folder(folder string) map[string]string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return filesBelow(a.files, folder)
}

// Erase deletes all files in a folder on the server.
func (a *Agents) Erase(folder string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.files, func(file, _ string) bool { return app.PathIsWithin(file, folder) })
}

// filesBelow returns the files that are inside folder, with folder removed from their paths.
func filesBelow(files map[string]string, folder string) map[string]string {
	found := map[string]string{}
	for file, content := range files {
		if rest, is := strings.CutPrefix(file, strings.TrimSuffix(folder, "/")+"/"); is {
			found["/"+rest] = content
		}
	}
	return found
}

// deviceOf returns the disk device that contains a path in the agent's instance, or nil if the path is on the root disk.
func (m *machine) deviceOf(file string) map[string]string {
	agent, _ := m.server.Instance(m.instance)
	for _, device := range agent.Devices {
		if device["type"] == "disk" && device["path"] != "/" && app.PathIsWithin(file, device["path"]) {
			return device
		}
	}
	return nil
}

// editFiles lets change read or modify the files behind a folder in the agent's instance. change receives all files of the underlying volume or of the
// server, and the path at which folder appears among them. It is not called if nothing is mounted there.
func (m *machine) editFiles(folder string, change func(files map[string]string, at string)) {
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

// filesIn returns the files below a folder in the agent's instance, or nil if the folder is not in a mount.
func (m *machine) filesIn(folder string) (found map[string]string) {
	m.editFiles(folder, func(files map[string]string, at string) { found = filesBelow(files, at) })
	return found
}

// Mounts implements backups.Machine. Every folder is on a single file system.
func (m *machine) Mounts(string) (backup.Mounts, error) { return backup.Mounts{"/": "memory"}, nil }

// MakeFolder implements backups.Machine. It does nothing, because folders exist only through their files.
func (m *machine) MakeFolder(string) error { return nil }

// HasFiles implements backups.Machine. It ignores the temporary folders of downloads.
func (m *machine) HasFiles(_ context.Context, folder string) (bool, error) {
	files := m.filesIn(folder)
	maps.DeleteFunc(files, func(file, _ string) bool { return strings.Contains(file, "/"+backups.DownloadPrefix) })
	return len(files) > 0, nil
}

// Lstat implements backups.Machine. It describes a file or folder, and reports whether it exists.
func (m *machine) Lstat(file string) (backups.Entry, bool) {
	if content, exists := m.filesIn(path.Dir(file))["/"+path.Base(file)]; exists {
		return backups.Entry{Size: int64(len(content))}, true
	}
	return backups.Entry{IsFolder: true}, len(m.filesIn(file)) > 0
}

// Merge implements backups.Machine. It moves the files of one folder into another, without overwriting existing files.
func (m *machine) Merge(from, to string) error {
	moved := m.filesIn(from)
	m.editFiles(to, func(files map[string]string, at string) {
		for file, content := range moved {
			if _, taken := files[path.Join(at, file)]; !taken {
				files[path.Join(at, file)] = content
			}
		}
	})
	return m.RemoveAll(from)
}

// RemoveAll implements backups.Machine.
func (m *machine) RemoveAll(folder string) error {
	m.editFiles(folder, func(files map[string]string, at string) {
		maps.DeleteFunc(files, func(file, _ string) bool { return app.PathIsWithin(file, at) })
	})
	return nil
}
