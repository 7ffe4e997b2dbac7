package incustest

import (
	"bytes"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pkg/sftp"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file stores the files of volumes in memory, serves them over SFTP, and lets tests read and change them directly.

// tree holds the files of a volume or an instance, keyed by absolute path.
type tree map[string]*file

func (t tree) clone() tree {
	copied := tree{}
	for name, f := range t {
		one := *f
		one.content = slices.Clone(f.content)
		copied[name] = &one
	}
	return copied
}

func (t tree) find(name string) *file {
	if name == "/" {
		return &file{kind: "directory", mode: 0o755}
	}
	return t[name]
}

// list handles the SFTP requests Stat, Lstat and List.
func (t tree) list(request *sftp.Request) (sftp.ListerAt, error) {
	found := t.find(request.Filepath)
	if found == nil {
		return nil, fs.ErrNotExist
	}
	if request.Method != "List" {
		return entries{entry{path.Base(request.Filepath), *found}}, nil
	}
	var all entries
	for _, name := range slices.Sorted(maps.Keys(t)) {
		if path.Dir(name) == request.Filepath {
			all = append(all, entry{path.Base(name), *t[name]})
		}
	}
	return all, nil
}

type entries []fs.FileInfo

// ListAt implements sftp.ListerAt.
func (e entries) ListAt(to []fs.FileInfo, offset int64) (int, error) {
	return copy(to, e[min(int(offset), len(e)):]), io.EOF
}

// entry implements sftp.FileInfoUidGid.
type entry struct {
	name string
	file
}

func (e entry) Name() string       { return e.name }
func (e entry) Size() int64        { return int64(len(e.content)) }
func (e entry) ModTime() time.Time { return time.Now().Add(-e.age) }
func (e entry) IsDir() bool        { return e.kind == "directory" }
func (e entry) Sys() any           { return nil }
func (e entry) Uid() uint32        { return uint32(e.uid) }
func (e entry) Gid() uint32        { return uint32(e.gid) }
func (e entry) Mode() fs.FileMode {
	return fs.FileMode(e.mode) | map[string]fs.FileMode{"directory": fs.ModeDir, "symlink": fs.ModeSymlink}[e.kind]
}

// volumeFiles serves the files of a volume over SFTP.
type volumeFiles struct {
	s *Server
	v *volume
}

// Fileread implements sftp.FileReader.
func (u volumeFiles) Fileread(request *sftp.Request) (io.ReaderAt, error) {
	u.s.mu.Lock()
	defer u.s.mu.Unlock()
	if found := u.v.files[request.Filepath]; found != nil {
		return bytes.NewReader(slices.Clone(found.content)), nil
	}
	return nil, fs.ErrNotExist
}

// Filewrite implements sftp.FileWriter.
func (u volumeFiles) Filewrite(request *sftp.Request) (io.WriterAt, error) {
	u.s.mu.Lock()
	defer u.s.mu.Unlock()
	if u.v.files.find(path.Dir(request.Filepath)) == nil {
		return nil, fs.ErrNotExist
	}
	f := &file{kind: "file", mode: 0o644}
	u.v.files[request.Filepath] = f
	return fileWriter{u.s, f}, nil
}

type fileWriter struct {
	s *Server
	f *file
}

// WriteAt implements io.WriterAt.
func (w fileWriter) WriteAt(data []byte, offset int64) (int, error) {
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	w.f.content = append(w.f.content, make([]byte, max(0, int(offset)+len(data)-len(w.f.content)))...)
	return copy(w.f.content[offset:], data), nil
}

// Filecmd implements sftp.FileCmder. Renaming a folder with its contents is not supported.
func (u volumeFiles) Filecmd(request *sftp.Request) error {
	u.s.mu.Lock()
	defer u.s.mu.Unlock()
	files, name := u.v.files, request.Filepath
	found := files.find(name)
	switch {
	case request.Method == "Mkdir":
		files[name] = &file{kind: "directory", mode: 0o755}
	case found == nil:
		return fs.ErrNotExist
	case request.Method == "Setstat":
		if request.AttrFlags().Permissions {
			found.mode = int(request.Attributes().FileMode().Perm())
		}
		if request.AttrFlags().UidGid {
			found.uid, found.gid = int(request.Attributes().UID), int(request.Attributes().GID)
		}
	case strings.HasSuffix(request.Method, "Rename"):
		files[request.Target] = found
		fallthrough
	default:
		delete(files, name)
	}
	return nil
}

// Filelist implements sftp.FileLister.
func (u volumeFiles) Filelist(request *sftp.Request) (sftp.ListerAt, error) {
	u.s.mu.Lock()
	defer u.s.mu.Unlock()
	if time.Now().Before(u.v.staleUntil) {
		return nil, fs.ErrNotExist
	}
	return u.v.files.list(request)
}

// KeepStaleFileServer makes all paths of a volume appear missing for the duration d. Incus 7.0.2 behaves this way after a btrfs snapshot is restored,
// until the SFTP server that was started before the restore has exited.
func (s *Server) KeepStaleFileServer(pool, name string, d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.volumesAt(volumePlace{pool: incus.StoragePool{Name: pool}, project: "default"}, name) {
		v.staleUntil = time.Now().Add(d)
	}
}

// VolumeFiles returns the contents of the regular files of a volume in the default project, by their paths. The name may be "VOLUME/SNAPSHOT".
func (s *Server) VolumeFiles(pool, name string) map[string]string {
	return s.VolumeFilesOn("", pool, name)
}

// VolumeFilesOn is like VolumeFiles, but for the volume on the given cluster member.
func (s *Server) VolumeFilesOn(member, pool, name string) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()

	name, snapshot, _ := strings.Cut(name, "/")
	all := map[string]string{}
	for _, v := range s.volumesAt(volumePlace{pool: incus.StoragePool{Name: pool}, project: "default", target: member}, name) {
		files := v.files
		if snapshot != "" {
			if files = nil; v.snapshot(snapshot) >= 0 {
				files = v.snapshots[v.snapshot(snapshot)].files
			}
		}
		for at, f := range files {
			if f.kind == "file" {
				all[at] = string(f.content)
			}
		}
	}
	return all
}

// Append appends text to a file, as a process in an instance of the default project would. The file is in the volume that is mounted at that path, or else
// on the root disk. Append returns the new content, so an empty text just reads the file. It reports false, and changes nothing, if the instance isn't
// running or would have to write to a read-only mount.
func (s *Server) Append(instance, name, text string) (content string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.instances[key{"default", instance}]
	if i == nil || !i.Running() {
		return "", false
	}

	files, inside, readOnly := s.locate(i, name)
	if readOnly && text != "" {
		return "", false
	}
	if files[inside] == nil {
		if text == "" {
			return "", true
		}
		files[inside] = &file{kind: "file", mode: 0o644}
	}

	for folder := path.Dir(inside); files.find(folder) == nil; folder = path.Dir(folder) {
		files[folder] = &file{kind: "directory", mode: 0o755}
	}
	files[inside].content = append(files[inside].content, text...)
	return string(files[inside].content), true
}

// SnapshotsOn returns the names of the snapshots of a volume on a member.
func (s *Server) SnapshotsOn(member, pool, name string) (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.volumesAt(volumePlace{pool: incus.StoragePool{Name: pool}, project: "default", target: member}, name) {
		for _, one := range v.snapshots {
			names = append(names, one.Name)
		}
	}
	return names
}

// locate returns the files of the volume or root disk that contains a path of an instance, and the path within them. The caller holds the lock.
func (s *Server) locate(i *instance, name string) (files tree, inside string, readOnly bool) {
	files = tree(i.files)
	inside = name
	longest := 0
	for _, device := range i.Devices {
		if at := launcher.FinalPath(device["path"]); isVolumeDevice(device) && isWithin(name, at) && len(at) > longest {
			_, part, _ := strings.Cut(device["source"], "/")
			files = s.volumeFor(i, device).files
			inside = path.Join("/", part, name[len(at):])
			readOnly = device["readonly"] == "true"
			longest = len(at)
		}
	}
	return files, inside, readOnly
}

// AgeFiles makes the existing files of a volume in the default project appear one day old. By default, a file appears to have just been modified.
func (s *Server) AgeFiles(pool, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.volumesAt(volumePlace{pool: incus.StoragePool{Name: pool}, project: "default"}, name) {
		for _, f := range v.files {
			f.age = 24 * time.Hour
		}
	}
}
