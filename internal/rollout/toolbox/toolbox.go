// Package toolbox runs a temporary container without an image or a network. Incus has no request for the files of a server, so the provider
// mounts them there, and uses the commands of launcher.Toolbox.
package toolbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lxc"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// Host says where a toolbox runs.
type Host struct {
	Owner string // whose lock the caller holds. Each owner has at most one toolbox.
	Node  string // empty for a standalone server
	// Config and Devices come from an instance that the project allows. The toolbox takes the root disk, and what a project may require.
	Config  map[string]string
	Devices map[string]map[string]string

	volume map[string]string // a disk device; nil for none
	shares []launcher.Share
}

// VolumePath is where a toolbox has the volume of WithVolume. It is the first of its disks.
const VolumePath = "/disk1"

// WithVolume returns the place of a toolbox that has a custom volume from its start. Incus 7.0.2 doesn't count a running container among the
// users of a volume that it is just getting. If exactly one other instance has that volume, Incus then refuses to shift its owners.
func (p Host) WithVolume(pool, name string) Host {
	p.volume = map[string]string{"type": "disk", "pool": pool, "source": name, "path": VolumePath}
	return p
}

// Root returns the root disk.
func (p Host) Root() map[string]string {
	for _, device := range p.Devices {
		if device["type"] == "disk" && device["path"] == "/" {
			return device
		}
	}
	return nil
}

// Toolbox is a running container.
type Toolbox struct {
	instances *instance.Client
	name      string
	mounts    int
	maps      map[string]bool // whether a kind of file system has ID-mapped mounts
}

// ErrNoLauncher means that a toolbox has no program.
var ErrNoLauncher = errors.New("this build of the provider has no launcher")

// Use starts a toolbox, calls use, and deletes the toolbox.
func Use(ctx context.Context, instances *instance.Client, at Host, use func(*Toolbox) error) error {
	t, remove, err := open(ctx, instances, at)
	if err == nil {
		err = use(t)
	}
	return errors.Join(err, remove())
}

// open starts a toolbox. The caller must call remove, also after an error.
func open(ctx context.Context, instances *instance.Client, at Host) (_ *Toolbox, remove func() error, _ error) {
	t := &Toolbox{instances: instances, name: temporary.ToolboxName(at.Owner), maps: map[string]bool{}}
	post := temporary.Toolbox(t.name, at.Owner, at.Config, at.Devices)
	if len(at.shares) > 0 {
		post.Config[renderer.SignalKey] = strings.Join(lxc.ShareLines(at.shares), "\n")
	}
	if at.volume != nil {
		post.Devices[t.nextDisk()] = at.volume
	}

	creation, err := instances.Create(ctx, at.Node, post, instances.Clock.Now().Add(retry.OperationTimeout))
	if err == nil {
		err = t.start(ctx)
	}
	if err != nil {
		err = fmt.Errorf("could not start the temporary container %s: %w", t.name, err)
	}
	return t, func() error {
		ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), retry.DeleteTimeout)
		defer stop()
		return errors.Join(instances.Await(ctx, t.name, creation), t.remove(ctx))
	}, err
}

// Name returns the name of the instance.
func (t *Toolbox) Name() string { return t.name }

func (t *Toolbox) remove(ctx context.Context) error {
	return retry.WhileTemporary(ctx, t.instances.Clock, func() error { return t.instances.Discard(ctx, t.name) })
}

func (t *Toolbox) start(ctx context.Context) error {
	raw, _, err := t.instances.Incus.GetInstance(ctx, t.name)
	if err != nil {
		return err
	}
	program := binary.For(raw.Architecture)
	if program == "" {
		return fmt.Errorf("%w for %s", ErrNoLauncher, raw.Architecture)
	}
	if err := t.instances.PushFile(ctx, t.name, renderer.File{Path: launcher.Toolbox, Content: program, Mode: 0o755}); err != nil {
		return err
	}
	return t.instances.Start(ctx, t.name)
}

func (t *Toolbox) nextDisk() string {
	t.mounts++
	return fmt.Sprint("disk", t.mounts)
}

// Mount adds a disk device for a path of the server, and returns its path in the toolbox. It chooses one if the device has none.
func (t *Toolbox) Mount(ctx context.Context, device map[string]string) (string, error) {
	name, device := t.nextDisk(), maps.Clone(device)
	device["type"], device["path"] = "disk", cmp.Or(device["path"], "/"+name)
	return device["path"], t.instances.Change(ctx, t.name, func(raw *incus.Instance) incus.InstancePut {
		put := raw.Put()
		put.Devices = maps.Clone(put.Devices)
		put.Devices[name] = device
		return put
	})
}

// Run runs a command of launcher.Toolbox, and returns its output. streams may have its input and its output.
func (t *Toolbox) Run(ctx context.Context, tool, path string, streams incus.ExecPost) (string, error) {
	streams.Command, streams.Cwd = []string{launcher.Toolbox, tool, path}, "/"
	result, err := t.instances.Exec(ctx, t.name, streams)
	if err == nil && result.ExitCode != 0 {
		err = errors.New(cmp.Or(strings.TrimSpace(string(result.Stderr)), fmt.Sprintf("%s has ended with status %d", tool, result.ExitCode)))
	}
	return string(result.Stdout), err
}
