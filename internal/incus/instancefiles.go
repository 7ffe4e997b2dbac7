package incus

import (
	"context"
	"io"
	"path"
	"strings"

	"github.com/pkg/sftp"
)

// maxLinks is the number of symbolic links that Linux follows in one path.
const maxLinks = 40

// InstanceFiles gives access to the files of an instance over one SFTP connection. For a running container, it sees the same mounts as the container's
// processes. For a stopped container, it sees only the root disk. It is not safe for concurrent use.
type InstanceFiles struct {
	Close func() // closes the connection

	client *sftp.Client
	links  map[string]string // cache of link targets, keyed by path; "" if the path is not a link
}

// OpenInstanceFiles connects to the files of an instance. It runs no command, so the image needs no shell.
func (c *Client) OpenInstanceFiles(ctx context.Context, instance string) (*InstanceFiles, error) {
	client, closeClient, err := c.connectFiles(ctx, call{path: apiPath("instances", instance, "sftp")})
	if err != nil {
		return nil, err
	}
	return &InstanceFiles{Close: closeClient, client: client, links: map[string]string{}}, nil
}

// Read returns the content of a file. The error is fs.ErrNotExist if the file doesn't exist.
func (f *InstanceFiles) Read(name string) (string, error) {
	file, err := f.client.Open(name)
	if err != nil {
		return "", err
	}
	defer func() { _ = file.Close() }()
	content, err := io.ReadAll(io.LimitReader(file, maxFile))
	return string(content), err
}

// ReadEnd returns the last size bytes of a file.
func (f *InstanceFiles) ReadEnd(name string, size int64) (string, error) {
	file, err := f.client.Open(name)
	if err != nil {
		return "", err
	}
	defer func() { _ = file.Close() }()

	info, err := file.Stat()
	if err != nil {
		return "", err
	}
	content, err := io.ReadAll(io.NewSectionReader(file, max(0, info.Size()-size), size))
	return string(content), err
}

// Glob returns the paths that match a pattern.
func (f *InstanceFiles) Glob(pattern string) ([]string, error) { return f.client.Glob(pattern) }

// StatFS returns the statistics of the file system that contains a path.
func (f *InstanceFiles) StatFS(name string) (*sftp.StatVFS, error) { return f.client.StatVFS(name) }

// Resolve returns an absolute path with all symbolic links replaced by their targets. Components that don't exist or can't be read are kept.
func (f *InstanceFiles) Resolve(name string) string { return ResolveLinks(name, f.linkTarget) }

// ReplaceLink replaces a symbolic link with an empty file. It does nothing if name is not a link.
func (f *InstanceFiles) ReplaceLink(name string) error {
	if f.linkTarget(name) == "" {
		return nil
	}
	delete(f.links, name)

	if err := f.client.Remove(name); err != nil {
		return err
	}
	file, err := f.client.Create(name)
	if err != nil {
		return err
	}
	return file.Close()
}

// EnsureLink replaces the file name with a symbolic link to target. It does nothing if name is already a link, whatever its target.
func (f *InstanceFiles) EnsureLink(name, target string) error {
	if f.linkTarget(name) != "" {
		return nil
	}
	delete(f.links, name)

	_ = f.client.Remove(name) // it may be missing
	return f.client.Symlink(target, name)
}

// ResolveLinks resolves the symbolic links in a path like InstanceFiles.Resolve, but for any file system. link must return the target of a path, or "" if
// the path is not a link.
func ResolveLinks(name string, link func(path string) string) string {
	resolved, rest := "/", strings.Split(name, "/")
	for followed := 0; len(rest) > 0; {
		next := path.Join(resolved, rest[0])
		rest = rest[1:]
		target := link(next)
		if target == "" || followed == maxLinks {
			resolved = next
			continue
		}
		if followed++; path.IsAbs(target) {
			resolved = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return resolved
}

// linkTarget returns the target of a symbolic link, or "" if name is not a link. The result is cached.
func (f *InstanceFiles) linkTarget(name string) string {
	target, known := f.links[name]
	if !known && name != "/" {
		target, _ = f.client.ReadLink(name) // fails unless name is a link
		f.links[name] = target
	}
	return target
}
