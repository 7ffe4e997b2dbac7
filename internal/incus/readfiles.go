package incus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strconv"

	"github.com/pkg/sftp"
	"golang.org/x/sync/errgroup"
)

// maxFileSize limits how much ReadInstanceFiles reads of each file.
const maxFileSize = 16 << 20

// ReadInstanceFiles returns the concatenated contents of files in an instance, skipping any that don't exist. It runs no command in
// the instance, so the image needs neither a shell nor cat.
//
// It uses SFTP in order to support /proc. Files there report size 0, so the HTTP file API returns them empty.
func (c *Client) ReadInstanceFiles(ctx context.Context, instance string, paths ...string) ([]byte, error) {
	client, closeClient, err := c.connectFiles(ctx, call{path: apiPath("instances", instance, "sftp")})
	if err != nil {
		return nil, err
	}
	defer closeClient()
	var all []byte
	for _, path := range paths {
		content, err := readRemote(client, path)
		if err != nil {
			return nil, fmt.Errorf("could not read %s in instance %s: %w", path, instance, errors.Join(context.Cause(ctx), err))
		}
		all = append(all, content...)
	}
	return all, nil
}

// ReadInstanceProcesses returns the concatenated contents of some files in the folder of each process in /proc. It skips those that it can't read,
// because a process may end at any time.
func (c *Client) ReadInstanceProcesses(ctx context.Context, instance string, files ...string) ([]byte, error) {
	const parallelReads = 16

	client, closeClient, err := c.connectFiles(ctx, call{path: apiPath("instances", instance, "sftp")})
	if err != nil {
		return nil, err
	}
	defer closeClient()
	entries, err := client.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("could not list the processes of instance %s: %w", instance, errors.Join(context.Cause(ctx), err))
	}

	contents := make([][]byte, len(entries))
	var reading errgroup.Group
	reading.SetLimit(parallelReads)
	for n, entry := range entries {
		if _, err := strconv.Atoi(entry.Name()); err != nil {
			continue
		}
		reading.Go(func() error {
			for _, file := range files {
				content, _ := readRemote(client, "/proc/"+entry.Name()+"/"+file)
				contents[n] = append(contents[n], content...)
			}
			return context.Cause(ctx)
		})
	}
	err = reading.Wait()
	return slices.Concat(contents...), err
}

// connectFiles opens an SFTP connection to an instance or volume, with the retries of any read. The connection closes when ctx is done.
func (c *Client) connectFiles(ctx context.Context, k call) (client *sftp.Client, closeClient func(), err error) {
	k.method = http.MethodGet
	var tunnel io.ReadWriteCloser
	var cut context.CancelFunc
	_, err = c.repeat(ctx, k, func() (_ *answer, err error) {
		tunnel, cut, err = c.upgrade(ctx, k, "sftp")
		return nil, err
	})
	if err != nil {
		return nil, nil, err
	}
	unhook := context.AfterFunc(ctx, func() { _ = tunnel.Close() })
	if client, err = sftp.NewClientPipe(tunnel, tunnel); err != nil {
		unhook()
		cut()
		return nil, nil, fmt.Errorf("incus: %s: %w", k.path, errors.Join(context.Cause(ctx), err))
	}
	return client, func() { _ = client.Close(); unhook(); cut() }, nil
}

func readRemote(client *sftp.Client, path string) ([]byte, error) {
	file, err := client.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	return io.ReadAll(io.LimitReader(file, maxFileSize))
}
