package instance

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

const (
	defaultMode = 0o644
	othersRead  = 0o044 // read permission for the group and all other users
	pushTries   = 5
	maxLinks    = 10
	// largeFile is the size from which Incus 7.0.2 may break the connection instead of saying that the folder is missing.
	largeFile = 128 << 10
)

// ReadFile returns a file's content or a directory's entries. If the path doesn't exist, both results are empty. Unlike the Incus
// file API, it follows symbolic links.
func (c *Client) ReadFile(ctx context.Context, instance, file string) (string, []string, error) {
	for range maxLinks {
		content, info, err := c.Incus.GetInstanceFile(ctx, instance, file)
		switch {
		case errors.Is(err, incus.ErrNotFound):
			return "", nil, nil
		case err != nil || info.Type != "symlink":
			return string(content), info.Entries, err
		}
		target := string(content)
		if !path.IsAbs(target) {
			target = path.Join(path.Dir(file), target)
		}
		file = target
	}
	return "", nil, fmt.Errorf("could not read %s in %s: too many symbolic links", file, instance)
}

// PushFile writes a file into a running or stopped instance. It also creates missing parent folders, with mode 0755 and owner root, because
// Incus doesn't.
func (c *Client) PushFile(ctx context.Context, instance string, file renderer.File) error {
	return c.withFileServer(ctx, func() error { return c.pushWithFolders(ctx, instance, file) })
}

// RemoveAll deletes a file, or a folder with all that it contains. It succeeds if the path doesn't exist.
func (c *Client) RemoveAll(ctx context.Context, instance, file string) error {
	remove := func() error {
		_, err := retry.Gone(c.Incus.DeleteInstanceFile(ctx, instance, file))
		return err
	}
	refused := c.withFileServer(ctx, remove) // first, because a read would download a whole file
	if refused == nil {
		return nil
	}

	_, info, err := c.Incus.GetInstanceFile(ctx, instance, file)
	if err != nil || len(info.Entries) == 0 {
		return refused
	}
	for _, name := range info.Entries {
		if err := c.RemoveAll(ctx, instance, path.Join(file, name)); err != nil {
			return err
		}
	}
	return c.withFileServer(ctx, remove)
}

// EndFileServer ends the process that has served the files of a stopped instance. Incus 7.0 loses track of it at a rename, and the next start
// then waits until it ends by itself. A snapshot is the only request that ends it and changes nothing else.
func (c *Client) EndFileServer(ctx context.Context, instance string) error {
	ctx, stop := context.WithTimeout(ctx, retry.OperationTimeout)
	defer stop()

	const snapshot = "homelabops-files"
	await := func(op incus.Operation, err error) error {
		if err != nil {
			return err
		}
		return op.Wait(ctx)
	}
	remove := func() error { return await(c.Incus.DeleteInstanceSnapshot(ctx, instance, snapshot)) }

	if err := await(c.Incus.CreateInstanceSnapshot(ctx, instance, snapshot)); err != nil { // the client may lack the right, or the pool the room
		c.Log(ctx, "wait for the file server of "+instance, map[string]any{"error": err.Error()})
		err = c.Clock.Sleep(ctx, retry.FileServerDelay)
		_ = remove() // only the answer may be lost
		return retry.ExplainCancel(err)
	}
	_, err := retry.Gone(retry.WhileTemporary(ctx, c.Clock, remove))
	return err
}

// withFileServer repeats do while the file server of an instance is exiting. In Incus 7.0, each request in that time can start another one
// whose socket its predecessor deletes, so only a long pause helps.
func (c *Client) withFileServer(ctx context.Context, do func() error) error {
	pause := retry.BusyDelay
	for try := 1; ; try++ {
		err := do()
		if !errors.Is(err, incus.ErrBusy) || try == pushTries || c.Clock.Sleep(ctx, pause) != nil {
			return err
		}
		pause = retry.FileServerDelay
	}
}

func (c *Client) pushWithFolders(ctx context.Context, instance string, file renderer.File) error {
	if len(file.Content) < largeFile {
		if err := c.push(ctx, instance, file); !errors.Is(err, incus.ErrNotFound) {
			return err
		}
	}
	var folders []string
	for dir := path.Dir(file.Path); dir != "/" && dir != "."; dir = path.Dir(dir) {
		folders = append(folders, dir)
	}
	for _, dir := range slices.Backward(folders) {
		if err := c.Incus.CreateInstanceDirectory(ctx, instance, dir, 0o755, 0, 0); err != nil && !errors.Is(err, incus.ErrAlreadyExists) {
			return err
		}
	}
	return c.push(ctx, instance, file)
}

func (c *Client) push(ctx context.Context, instance string, file renderer.File) error {
	mode := file.Mode
	if mode == 0 {
		mode = defaultMode
	}
	write := func(content string) error {
		return c.Incus.CreateInstanceFile(ctx, instance, file.Path, incus.File{Content: strings.NewReader(content), Mode: mode, UID: file.UID, GID: file.GID})
	}
	if file.Mode != 0 || file.UID != 0 || file.GID != 0 {
		// Incus keeps the mode and owner of an existing file, so a file from the image must be deleted first.
		if err := c.Incus.DeleteInstanceFile(ctx, instance, file.Path); err != nil && !errors.Is(err, incus.ErrNotFound) {
			return err
		}
		if mode&othersRead == 0 && file.Content != "" {
			// Incus sets a new file's mode only after writing its content. Create the file empty first, so that the content is never
			// readable by other users.
			if err := write(""); err != nil {
				return err
			}
		}
	}
	return write(file.Content)
}
