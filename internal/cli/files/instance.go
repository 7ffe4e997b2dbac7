package files

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// cleanupGracePeriod is how long the connections stay open after a cancellation, so that a partial file can still be deleted.
const cleanupGracePeriod = 10 * time.Second

// Instance is an Incus instance as one Side of a copy: its source or its destination. While an instance is stopped, Incus exposes only its root disk, so
// Instance then connects to the mounted volumes directly.
type Instance struct {
	instance *inventory.Instance
	writer   *Owner // the user who runs the instance's software; nil if the instance is only read
	connect  func(incus.FileTree) (incus.Tree, error)
	mounts   mountTable

	mu    sync.Mutex
	trees map[incus.FileTree]incus.Tree // open connections
}

// OpenInstance returns the Side for an instance. writer is the user who runs the instance's software, or nil if the instance is only read.
func OpenInstance(ctx context.Context, server *incus.Client, i *inventory.Instance, writer *Owner) *Instance {
	connCtx, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { time.AfterFunc(cleanupGracePeriod, disconnect) })

	open := server.OpenTree
	if writer != nil {
		open = server.OpenTreeToWrite
	}
	connect := func(t incus.FileTree) (incus.Tree, error) { return open(connCtx, t) }
	return &Instance{instance: i, writer: writer, connect: connect, mounts: mountsOfInstance(i), trees: map[incus.FileTree]incus.Tree{}}
}

// Close closes the connections to the instance and its volumes.
func (i *Instance) Close() {
	for _, tree := range i.trees {
		tree.Close()
	}
}

// mountsOfInstance returns the mounts of an instance. Network shares are not Incus devices, so they are read from the settings of the
// launcher, the provider's wrapper around the main process, which mounts them when the instance starts.
func mountsOfInstance(i *inventory.Instance) mountTable {
	settings, _ := launcher.Parse(i.Config[launcher.Key]) // without valid settings, there are no shares
	var shares []string
	for _, share := range settings.Shares {
		shares = append(shares, share.Path)
	}
	return mountsOf(i.Devices, shares)
}

func (i *Instance) isStopped() bool { return i.instance.Status == incus.StatusStopped }

// fileSystemOf implements Side. It connects to the instance or, if the instance is stopped, to the volume that holds the path. It also
// returns the path within the file system that it has connected to.
func (i *Instance) fileSystemOf(name string) (fileSystem, string, error) {
	wanted := incus.FileTree{Instance: i.instance.Name}
	switch at := i.mounts.locate(name); {
	case !i.isStopped(), at.storage == rootDisk: // reachable through the instance
	case at.storage == inVolume:
		wanted = incus.FileTree{Pool: at.pool, Volume: at.volume}
		name = at.path
	case at.storage == onServer:
		return nil, "", fmt.Errorf("%s is stopped, and %s is %s on the server. Use that path there, or start the instance", i.instance.Name, name, at.path)
	default: // a tmpfs, a network share or a kernel file system
		return nil, "", fmt.Errorf("%s is stopped, and has %s only while it runs. Start it first", i.instance.Name, at.mountPoint)
	}

	i.mu.Lock()
	defer i.mu.Unlock()
	if _, isOpen := i.trees[wanted]; !isOpen {
		tree, err := i.connect(wanted)
		if err != nil {
			return nil, "", fmt.Errorf("could not open the files of %s: %w", wanted, err)
		}
		i.trees[wanted] = tree
	}
	return remoteFS{i.trees[wanted]}, name, nil
}

// resolveLinks implements Side. It resolves the symbolic links in a path within the instance. A path that can't be read counts as no link.
func (i *Instance) resolveLinks(name string) string {
	return incus.ResolveLinks(name, func(name string) string {
		d, inside, err := i.fileSystemOf(name)
		if err != nil {
			return ""
		}
		target, _ := d.ReadLink(inside) // an error means that the path is not a link
		return target
	})
}

// softwareUser implements Side. It may be called only if the instance was opened with a writer.
func (i *Instance) softwareUser() Owner { return *i.writer }

// checkWritable implements Side. It returns an error if the path is on a read-only mount, or is itself a mount point that can't be replaced.
func (i *Instance) checkWritable(name string) error {
	switch at := i.mounts.locate(name); {
	case at.readOnly:
		return fmt.Errorf("%s is mounted read-only", at.mountPoint)
	case at.mountPoint == name && at.storage == onServer:
		return fmt.Errorf("it is the file %s of the server. Change it there", at.path)
	case at.mountPoint == name && !i.isStopped():
		return errors.New("it is mounted as a single file, which can't be replaced while the instance runs. Stop it first")
	}
	return nil
}
