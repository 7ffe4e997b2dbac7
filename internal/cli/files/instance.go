package files

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// tidyTime is how long the connections outlive a cancellation, so that a partial file can be deleted.
const tidyTime = 10 * time.Second

// Instance is the Side of an instance. Incus shows only the root disk of a stopped one, so Instance opens its volumes itself.
type Instance struct {
	of      *inventory.Instance
	writer  *Owner
	connect func(incus.FileTree) (incus.Tree, error)
	trees   map[incus.FileTree]incus.Tree
}

// Open returns the Side of an instance. writer is the user of its software, or nil if nothing is written.
func Open(ctx context.Context, server *incus.Client, i *inventory.Instance, writer *Owner) *Instance {
	lasting, cut := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { time.AfterFunc(tidyTime, cut) })

	open := server.OpenTree
	if writer != nil {
		open = server.OpenTreeToWrite
	}
	connect := func(t incus.FileTree) (incus.Tree, error) { return open(lasting, t) }
	return &Instance{of: i, writer: writer, connect: connect, trees: map[incus.FileTree]incus.Tree{}}
}

// Close ends its connections.
func (i *Instance) Close() {
	for _, tree := range i.trees {
		tree.Close()
	}
}

func locateIn(i *inventory.Instance, name string) location {
	settings, _ := launcher.Parse(i.Config[launcher.Key])
	var shares []string
	for _, share := range settings.Shares {
		shares = append(shares, share.Path)
	}
	return locate(path.Join("/", name), i.Devices, shares)
}

func (i *Instance) isStopped() bool { return i.of.Status == incus.StatusStopped }

func (i *Instance) find(name string) (disk, string, error) {
	wanted := incus.FileTree{Instance: i.of.Name}
	switch at := locateIn(i.of, name); {
	case !i.isStopped(), at.storage == rootDisk:
	case at.storage == inVolume:
		wanted = incus.FileTree{Pool: at.pool, Volume: at.volume}
		name = at.path
	case at.storage == onServer:
		return nil, "", fmt.Errorf("%s is stopped, and %s is %s on the server. Use that path there, or start the instance", i.of.Name, name, at.path)
	default:
		return nil, "", fmt.Errorf("%s is stopped, and has %s only while it runs. Start it first", i.of.Name, at.mount)
	}

	if _, isOpen := i.trees[wanted]; !isOpen {
		tree, err := i.connect(wanted)
		if err != nil {
			return nil, "", fmt.Errorf("could not open the files of %s: %w", wanted, err)
		}
		i.trees[wanted] = tree
	}
	return remote{i.trees[wanted]}, name, nil
}

func (i *Instance) resolve(name string) string {
	return incus.ResolveLinks(name, func(name string) string {
		d, inside, err := i.find(name)
		if err != nil {
			return ""
		}
		target, _ := d.ReadLink(inside) // it fails for all but a link
		return target
	})
}

func (i *Instance) user() Owner { return *i.writer }

func (i *Instance) checkReplace(name string) error {
	switch at := locateIn(i.of, name); {
	case at.readOnly:
		return fmt.Errorf("%s is mounted read-only", at.mount)
	case at.mount == name && at.storage == onServer:
		return fmt.Errorf("it is the file %s of the server. Change it there", at.path)
	case at.mount == name && !i.isStopped():
		return errors.New("it is mounted as a single file, which can't be replaced while the instance runs. Stop it first")
	}
	return nil
}
