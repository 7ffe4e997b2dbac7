// Package toolbox gives the provider access to files on an Incus host. Incus has no API for such files, so the provider starts a toolbox: a
// temporary container without an image or a network. It mounts the host's paths into the container as disk devices, and works on them with the
// only program in the container: the launcher, a small binary that the provider embeds. Constants such as launcher.Mkdir name its subcommands.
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

// Host specifies where a toolbox runs, and with which settings.
type Host struct {
	Owner string // the App or stack whose lock the caller holds; each owner has at most one toolbox at a time
	Node  string // empty for a standalone server
	// Config and Devices come from an instance that the project allows. The toolbox copies the root disk, and the settings that a project may
	// require of every instance.
	Config  map[string]string
	Devices map[string]map[string]string

	initialDisk map[string]string // the disk device to attach at creation; nil for none
	nfsShares   []launcher.Share  // the NFS shares to mount
}

// VolumePath is the path at which a toolbox mounts the volume given to WithVolume. Disks are mounted at /disk1, /disk2 and so on, and that volume is the first.
const VolumePath = "/disk1"

// WithVolume returns a copy of p for a toolbox that is created with a custom volume attached.
//
// Attaching the volume to a running toolbox can fail. Incus may have to change the owners of the volume's files to the toolbox's range of user IDs, which it
// refuses if another instance is the volume's only user. Incus 7.0.2 doesn't count the running toolbox as a user yet, so this happens whenever exactly one
// other instance uses the volume.
func (p Host) WithVolume(pool, name string) Host {
	p.initialDisk = map[string]string{"type": "disk", "pool": pool, "source": name, "path": VolumePath}
	return p
}

// Root returns the root disk among p.Devices, or nil if there is none.
func (p Host) Root() map[string]string {
	for _, device := range p.Devices {
		if device["type"] == "disk" && device["path"] == "/" {
			return device
		}
	}
	return nil
}

// Toolbox is a running toolbox container. It is not safe for concurrent use.
type Toolbox struct {
	instances    *instance.Client
	name         string
	diskCount    int             // the number of disk devices added so far
	idMapSupport map[string]bool // caches the results of canIDMap, keyed by file system type
}

// ErrNoLauncher means that the provider was built without the launcher binary for the host's architecture, so a toolbox has no program to run.
var ErrNoLauncher = errors.New("this build of the provider has no launcher")

// Use starts a toolbox, calls use, and deletes the toolbox.
func Use(ctx context.Context, instances *instance.Client, host Host, use func(*Toolbox) error) error {
	t, remove, err := create(ctx, instances, host)
	if err == nil {
		err = use(t)
	}
	return errors.Join(err, remove())
}

// create creates and starts a toolbox. The caller must call remove, even after an error.
func create(ctx context.Context, instances *instance.Client, host Host) (_ *Toolbox, remove func() error, _ error) {
	t := &Toolbox{instances: instances, name: temporary.ToolboxName(host.Owner), idMapSupport: map[string]bool{}}
	post := temporary.Toolbox(t.name, host.Owner, host.Config, host.Devices)
	if len(host.nfsShares) > 0 {
		const rawLXCKey = renderer.RawLXCKey // raw.lxc, which takes any LXC settings
		post.Config[rawLXCKey] = strings.Join(lxc.ShareLines(host.nfsShares), "\n")
	}
	if host.initialDisk != nil {
		post.Devices[t.nextDiskName()] = host.initialDisk
	}

	creation, err := instances.Create(ctx, host.Node, post, instances.Clock.Now().Add(retry.OperationTimeout))
	if err == nil {
		err = t.start(ctx)
	}
	if err != nil {
		err = fmt.Errorf("could not start the temporary container %s: %w", t.name, err)
	}

	return t, func() error {
		ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), retry.DeleteTimeout)
		defer stop()
		// If the response to Create was lost, the container may still appear. Wait for that before deleting it.
		return errors.Join(instances.Await(ctx, t.name, creation), t.remove(ctx))
	}, err
}

// Name returns the name of the container.
func (t *Toolbox) Name() string { return t.name }

func (t *Toolbox) remove(ctx context.Context) error {
	return retry.WhileTemporary(ctx, t.instances.Clock, func() error { return t.instances.Discard(ctx, t.name) })
}

// start copies the launcher binary into the empty container, and starts the container.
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

func (t *Toolbox) nextDiskName() string {
	t.diskCount++
	return fmt.Sprint("disk", t.diskCount)
}

// Mount adds a disk device for a host path, and returns the path at which it is mounted in the toolbox. If the device has no "path", Mount chooses
// one.
func (t *Toolbox) Mount(ctx context.Context, device map[string]string) (string, error) {
	name, device := t.nextDiskName(), maps.Clone(device)
	device["type"], device["path"] = "disk", cmp.Or(device["path"], "/"+name)
	return device["path"], t.instances.Change(ctx, t.name, func(raw *incus.Instance) incus.InstancePut {
		put := raw.Put()
		put.Devices = maps.Clone(put.Devices)
		put.Devices[name] = device
		return put
	})
}

// noStreams is the argument of Run for a command that gets no input, and whose output Run returns.
var noStreams incus.ExecPost

// Run runs a subcommand of the launcher on a path in the toolbox, and returns its standard output. streams can supply the command's input and
// output streams. A non-zero exit status is an error.
func (t *Toolbox) Run(ctx context.Context, subcommand, path string, streams incus.ExecPost) (string, error) {
	streams.Command, streams.Cwd = []string{launcher.Toolbox, subcommand, path}, "/"
	result, err := t.instances.Exec(ctx, t.name, streams)
	if err == nil && result.ExitCode != 0 {
		err = errors.New(cmp.Or(strings.TrimSpace(string(result.Stderr)), fmt.Sprintf("%s has ended with status %d", subcommand, result.ExitCode)))
	}
	return string(result.Stdout), err
}
