package incustest

import "path"

// VolumeData is a copy of a volume's contents. A test can write it to a volume of the same or another server.
type VolumeData struct {
	Content string // see Server.VolumeContent
	files   tree
}

// Files returns the contents of the regular files, by their paths in the volume.
func (d VolumeData) Files() map[string]string {
	all := map[string]string{}
	for at, f := range d.files {
		if f.kind == "file" {
			all[at] = string(f.content)
		}
	}
	return all
}

// Without returns a copy of the data without the regular files whose paths match.
func (d VolumeData) Without(match func(path string) bool) VolumeData {
	d.files = d.files.clone()
	for at, f := range d.files {
		if f.kind == "file" && match(at) {
			delete(d.files, at)
		}
	}
	return d
}

// ReadMounted returns the data of the volume that a running instance of the default project mounts at a path. It reports false if there is no such volume.
func (s *Server) ReadMounted(instance, at string) (VolumeData, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.mountedVolume(instance, at)
	if v == nil {
		return VolumeData{}, false
	}
	return VolumeData{Content: v.content, files: v.files.clone()}, true
}

// WriteMounted replaces the data of the volume that a running instance of the default project mounts at a path. It reports false if there is no such
// volume.
func (s *Server) WriteMounted(instance, at string, data VolumeData) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.mountedVolume(instance, at)
	if v == nil {
		return false
	}
	v.content = data.Content
	v.files = data.files.clone()
	return true
}

// mountedVolume returns the volume that a running instance mounts at a path, or nil. The caller holds the lock.
func (s *Server) mountedVolume(instance, at string) *volume {
	i := s.instances[key{"default", instance}]
	if i == nil || !i.Running() {
		return nil
	}
	for _, device := range i.Devices {
		if isVolumeDevice(device) && device["path"] == at {
			return s.volumeFor(i, device)
		}
	}
	return nil
}

// With returns a copy of the data with additional regular files. files maps their paths to their contents.
func (d VolumeData) With(files map[string]string) VolumeData {
	d.files = d.files.clone()
	for at, content := range files {
		d.files[at] = &file{kind: "file", mode: 0o644, content: []byte(content)}
		for folder := path.Dir(at); d.files.find(folder) == nil; folder = path.Dir(folder) {
			d.files[folder] = &file{kind: "directory", mode: 0o755}
		}
	}
	return d
}
