package incus

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// maxFile limits the size of a transferred file, because the client buffers it in memory.
const maxFile = 64 << 20

// FileInfo describes a file of an instance.
type FileInfo struct {
	Mode int
	UID  int
	GID  int
	Type string // "file", "directory", "symlink"
	// Entries are the names of a directory's files.
	Entries []string
}

// CreateInstanceFile writes a file of up to 64 MiB into a running or stopped instance. The directory must exist. If the
// file exists, only its content is replaced, and not atomically. To change its mode or owner, delete the file first.
func (c *Client) CreateInstanceFile(ctx context.Context, instance, path string, file File) error {
	content, inMemory := file.Content.(*strings.Reader) // many instances get the same launcher, so it is not copied
	if !inMemory {
		// Read everything now, so that the request can be repeated.
		read, err := io.ReadAll(io.LimitReader(cmp.Or[io.Reader](file.Content, http.NoBody), maxFile+1))
		if err != nil {
			return fmt.Errorf("could not read the content for %s:%s: %w", instance, path, err)
		}
		content = strings.NewReader(string(read))
	}
	if content.Len() > maxFile {
		return &Error{Kind: ErrInvalid, Method: http.MethodPost, Path: apiPath("instances", instance, "files"), Message: fmt.Sprintf("%s is larger than %d bytes", path, maxFile)}
	}
	header := fileHeader("file", file.Mode, file.UID, file.GID)
	header.Set("X-Incus-write", "overwrite")
	return c.postFile(ctx, instance, path, content, header)
}

// CreateInstanceDirectory creates a directory in an instance. The parent must exist. If the name is taken, even by a
// file, the server changes nothing and reports success.
func (c *Client) CreateInstanceDirectory(ctx context.Context, instance, path string, mode, uid, gid int) error {
	return c.postFile(ctx, instance, path, strings.NewReader(""), fileHeader("directory", mode, uid, gid))
}

// CreateInstanceSymlink creates a symbolic link in an instance. It returns an error if the path exists.
func (c *Client) CreateInstanceSymlink(ctx context.Context, instance, path, target string) error {
	return c.postFile(ctx, instance, path, strings.NewReader(target), fileHeader("symlink", 0o777, 0, 0))
}

// postFile sends a file. The Content-Type must be application/octet-stream: otherwise the server parses the body as a form.
func (c *Client) postFile(ctx context.Context, instance, path string, content *strings.Reader, header http.Header) error {
	return c.write(ctx, call{
		method: http.MethodPost, path: apiPath("instances", instance, "files"), query: url.Values{"path": {path}},
		raw: content, header: header,
	})
}

func fileHeader(kind string, mode, uid, gid int) http.Header {
	header := http.Header{}
	header.Set("X-Incus-type", kind)
	header.Set("X-Incus-mode", fmt.Sprintf("%04o", mode))
	header.Set("X-Incus-uid", strconv.Itoa(uid))
	header.Set("X-Incus-gid", strconv.Itoa(gid))
	return header
}

// GetInstanceFile reads a file of up to 64 MiB, or the names in a directory.
func (c *Client) GetInstanceFile(ctx context.Context, instance, path string) ([]byte, FileInfo, error) {
	k := call{
		method: http.MethodGet, path: apiPath("instances", instance, "files"), query: url.Values{"path": {path}},
		stream: true, limit: maxFile,
	}
	got, err := c.do(ctx, k)
	if err != nil {
		return nil, FileInfo{}, err
	}
	info := FileInfo{Type: got.header.Get("X-Incus-type")}
	if info.Type == "" {
		return nil, FileInfo{}, foreign(&Error{Method: http.MethodGet, Path: withoutSecrets(c.location(k)), Status: got.code}, got, nil)
	}
	info.UID, _ = strconv.Atoi(got.header.Get("X-Incus-uid"))
	info.GID, _ = strconv.Atoi(got.header.Get("X-Incus-gid"))
	mode, _ := strconv.ParseInt(strings.TrimPrefix(got.header.Get("X-Incus-mode"), "0o"), 8, 32)
	info.Mode = int(mode)
	if info.Type == "directory" {
		if err := c.decode(k, got, &info.Entries); err != nil {
			return nil, FileInfo{}, err
		}
		return nil, info, nil
	}
	return got.raw, info, nil
}

// DeleteInstanceFile deletes a file or an empty directory.
func (c *Client) DeleteInstanceFile(ctx context.Context, instance, path string) error {
	return c.write(ctx, call{method: http.MethodDelete, path: apiPath("instances", instance, "files"), query: url.Values{"path": {path}}})
}
