package incus

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"path"

	"github.com/pkg/sftp"
)

// maxSearchedEntries is the number of entries after which SearchFolder reads no further folders.
const maxSearchedEntries = 2000

// Entry is a file that SearchFolder has found, or a folder that it can't read.
type Entry struct {
	fs.FileInfo
	Path string

	client *sftp.Client
}

// HasPrefix reports whether the entry is a regular file that begins with prefix.
func (e Entry) HasPrefix(prefix string) bool {
	if !e.Mode().IsRegular() { // opening a named pipe would block
		return false
	}
	file, err := e.client.Open(e.Path)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }()

	head, _ := io.ReadAll(io.LimitReader(file, int64(len(prefix)))) // a failed read leaves it too short
	return string(head) == prefix
}

// SearchFolder returns the path of the first entry in or below a folder that matches, or "". It searches breadth first, and only a bounded number of
// entries, so that it is quick in a folder of any size.
func (c *Client) SearchFolder(ctx context.Context, t FileTree, folder string, matches func(Entry) bool) (found string, err error) {
	err = c.withTree(ctx, t, func(client *sftp.Client) error {
		top, err := client.Stat(folder)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}

		queue := []Entry{{top, folder, client}}
		for n := 0; n < len(queue) && found == ""; n++ {
			current, isLeaf := queue[n], !queue[n].IsDir()
			if !isLeaf && len(queue) < maxSearchedEntries {
				children, err := client.ReadDir(current.Path)
				isLeaf = err != nil
				for _, info := range children {
					queue = append(queue, Entry{info, path.Join(current.Path, info.Name()), client})
				}
			}
			if isLeaf && matches(current) {
				found = current.Path
			}
		}
		return nil
	})
	return found, err
}
