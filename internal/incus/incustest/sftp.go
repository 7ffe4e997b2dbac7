package incustest

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strings"

	"github.com/pkg/sftp"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// tcpTable is the file in which an instance lists its TCP connections. noConnections is its content if there are none.
const (
	tcpTable      = "/proc/1/net/tcp"
	noConnections = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"
)

// getSFTP upgrades a request to an SFTP connection, which only supports reading files.
func (s *Server) getSFTP(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, err := s.withFiles(r)
	if err != nil {
		return nil, err
	}
	if disk := i.Devices["disk1"]; i.entered { // see launcher.Enter
		return sftpReply{s: s, v: s.volumeFor(i, disk)}, nil
	}
	return sftpReply{s: s, i: i}, nil
}

func (s *Server) getVolumeSFTP(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if target := r.URL.Query().Get("target"); target != "" && target != s.members[0].ServerName { // as Incus 7.0.2
		return nil, fail(http.StatusBadRequest, "Targeting another cluster member isn't supported on this endpoint")
	}
	untargeted := r.Clone(r.Context()) // nor does it use the target to tell two volumes apart
	untargeted.URL.RawQuery = "project=" + projectOf(r)
	v, err := s.volumeOf(untargeted)
	if err != nil {
		return nil, err
	}
	return sftpReply{s: s, v: v}, nil
}

type sftpReply struct {
	s *Server
	i *instance // nil for a volume
	v *volume
}

func (u sftpReply) write(w http.ResponseWriter) {
	client, buffered, err := hijack(w, "sftp")
	if err != nil {
		return
	}
	handlers := sftp.Handlers{FileGet: u, FilePut: u, FileCmd: u, FileList: u}
	if u.i == nil {
		files := volumeFiles{u.s, u.v}
		handlers = sftp.Handlers{FileGet: files, FilePut: files, FileCmd: files, FileList: files}
	}
	server := sftp.NewRequestServer(struct {
		io.Reader
		io.WriteCloser
	}{buffered, client}, handlers)
	served := make(chan struct{})
	u.s.spawn(func() {
		_ = server.Serve()
		close(served)
	})
	select {
	case <-served:
	case <-u.s.stopped:
	}
	_ = client.Close()
	<-served
}

// Fileread implements sftp.FileReader.
func (u sftpReply) Fileread(request *sftp.Request) (io.ReaderAt, error) {
	table, points := u.s.mountsOf(u.i)
	if request.Filepath == mountTable && table != "" {
		return strings.NewReader(table), nil
	}
	if slices.ContainsFunc(points, func(point string) bool { return isWithin(request.Filepath, point) }) {
		return nil, fs.ErrNotExist // the files are on the root disk
	}
	if u.s.OnRead != nil {
		if content := u.s.OnRead(u.i.Name, request.Filepath); content != nil {
			return bytes.NewReader(content), nil
		}
	}
	u.s.mu.Lock()
	defer u.s.mu.Unlock()
	if found := u.i.files[request.Filepath]; found != nil {
		return bytes.NewReader(slices.Clone(found.content)), nil
	}
	if request.Filepath == tcpTable && u.i.Status != incus.StatusStopped {
		return bytes.NewReader([]byte(noConnections)), nil
	}
	return nil, fs.ErrNotExist
}

var errReadOnly = errors.New("only reading is supported")

// Filewrite implements sftp.FileWriter.
func (sftpReply) Filewrite(*sftp.Request) (io.WriterAt, error) { return nil, errReadOnly }

// Filecmd implements sftp.FileCmder.
func (sftpReply) Filecmd(*sftp.Request) error { return errReadOnly }

// StatVFS implements sftp.StatVFSFileCmder.
func (u sftpReply) StatVFS(request *sftp.Request) (*sftp.StatVFS, error) {
	u.s.mu.Lock()
	defer u.s.mu.Unlock()
	if used, has := u.s.UsedBelow[request.Filepath]; has {
		return &sftp.StatVFS{Frsize: 1 << 20, Blocks: 100, Bfree: 100 - used, Bavail: 100 - used}, nil
	}
	free := 100 - u.s.UsedSpace>>30
	return &sftp.StatVFS{Frsize: 1 << 30, Blocks: 100, Bfree: free, Bavail: free}, nil
}

// Filelist implements sftp.FileLister.
func (u sftpReply) Filelist(request *sftp.Request) (sftp.ListerAt, error) {
	u.s.mu.Lock()
	defer u.s.mu.Unlock()
	if u.i.Status == incus.StatusStopped {
		return tree(u.i.files).list(request)
	}

	if request.Filepath == "/proc" && request.Method == "List" { // OnRead has the files of that process
		return entries{entry{"1", file{kind: "directory"}}}, nil
	}

	files, inside, _ := u.s.locate(u.i, request.Filepath)
	return files.list(sftp.NewRequest(request.Method, inside))
}

// Readlink implements sftp.ReadlinkFileLister.
func (u sftpReply) Readlink(name string) (string, error) {
	u.s.mu.Lock()
	defer u.s.mu.Unlock()
	if found := u.i.files[name]; found != nil && found.kind == "symlink" {
		return string(found.content), nil
	}
	return "", fs.ErrInvalid
}
