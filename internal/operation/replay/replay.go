// Package replay takes the restored backup of a PostgreSQL App forward to a moment, by replaying the write-ahead log (WAL) that follows the backup.
//
// PostgreSQL does that itself, in a temporary container of the App's image that has no network. The volumes then hold a database that was shut down
// cleanly, so everything that comes afterwards treats them like any other backup. The same container can also serve the database to the user.
package replay

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Paths in the container.
const (
	workFolder    = "/homelab-ops-replay"
	archiveFolder = "/homelab-ops-wal"
)

var (
	//go:embed prepare.sh
	prepareScript string
	//go:embed server.sh
	serverScript string
)

// ErrReplay marks a failure after which the restored volumes have to be downloaded again.
var ErrReplay = errors.New("PostgreSQL could not replay the write-ahead log")

// Container describes the temporary container for one backup.
type Container struct {
	Engine *rollout.Engine
	Agent  backup.Agent // on the node of the volumes
	Host   toolbox.Host // Host.Owner is the owner of the container and of the volume for the WAL, whose lock the caller holds
	Image  image.Image

	Backup   backup.Snapshot
	Manifest backup.Manifest // as it is in the repository
	Choice   backup.Choice
	LogBytes uint64 // the estimated size of the WAL
}

// Name returns the name of the container. temporary.Sweeper deletes it, and the volume for the WAL, if the process is killed.
func (c Container) Name() string { return temporary.SandboxName(c.Host.Owner) + "-replay" }

func (c Container) walVolume() string { return temporary.SandboxName(c.Host.Owner) + "-wal" }

// With creates the container, which doesn't run yet, calls use, and deletes the container.
func (c Container) With(ctx context.Context, use func() error) error {
	post := temporary.Toolbox(c.Name(), c.Backup.Owner, c.Host.Config, c.Host.Devices)
	post.Source = incus.InstanceSource{Type: "image", Fingerprint: c.Image.Fingerprint}
	post.Config[app.KeyReplays] = c.Backup.Owner
	if c.Image.IsOCI { // sleep as root for a year, instead of running the image's command
		maps.Copy(post.Config, map[string]string{renderer.CommandKey: "sleep 31536000", "oci.uid": "0", "oci.gid": "0", "oci.cwd": "/"})
	}

	instances := c.Engine.Instances()
	creation, err := instances.Create(ctx, c.Agent.Node(), post, instances.Clock.Now().Add(retry.OperationTimeout))
	if err != nil {
		err = fmt.Errorf("could not create the temporary container %s: %w", c.Name(), err)
	} else {
		err = use()
	}

	// The server may still be creating the container, for example after a cancellation.
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	discard := func() error {
		if err := instances.Discard(ctx, c.Name()); err != nil {
			return err
		}
		return c.Engine.Volumes(nil).DiscardNamed(ctx, func(name string) bool { return name == c.walVolume() })
	}
	return errors.Join(err, instances.Await(ctx, c.Name(), creation), retry.WhileTemporary(ctx, instances.Clock, discard))
}

// Replay takes the restored volumes forward to c.Choice. They must be mounted in the agent, below the folder restored, and are keyed by their folder in
// the backup. It must be called within With.
func (c Container) Replay(ctx context.Context, restored string, volumes map[string]volume.Partial) error {
	target, err := c.fetch(ctx, restored, volumes)
	if err != nil || target.Record == 0 {
		return err
	}
	db, err := c.start(ctx, volumes, target)
	if err == nil {
		err = c.replay(ctx, db, target)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrReplay, err)
	}
	return nil
}

// spareMiB leaves room for the WAL that a download has beyond the estimate, such as the rest of its last batch.
const spareMiB = 1024

// fetch downloads the WAL into a volume of its own, because it may be larger than the database's.
func (c Container) fetch(ctx context.Context, restored string, volumes map[string]volume.Partial) (target backup.ReplayTarget, err error) {
	if !c.Choice.Replays(c.Backup) {
		return target, nil
	}
	c.Engine.Instances().Log(ctx, "download the write-ahead log", app.StepLogFields())
	archive := volume.Partial{Location: firstOf(volumes).Location, Owner: c.Host.Owner, FinalName: c.walVolume()}
	var folders []string
	for folder, p := range volumes {
		folders = append(folders, path.Join(restored, folder))
		// If the database needs a size, as in a project with limits.disk, then so does its WAL. That is on the volume twice while it is unpacked.
		if p.Config["size"] != "" {
			archive.Config = map[string]string{"size": fmt.Sprint(2*c.LogBytes/humanize.MiByte+spareMiB, "MiB")}
		}
	}

	err = c.Engine.Volumes(nil).FillAll(ctx, []volume.Partial{archive}, func() error {
		if err := c.Agent.Mount(ctx, backup.TargetFolder, map[string]volume.Partial{c.walVolume(): archive}); err != nil {
			return err
		}
		target, err = c.Agent.FetchLog(ctx, c.Backup, c.Choice, path.Join(backup.TargetFolder, c.walVolume()), folders)
		return err
	})
	return target, err
}

func firstOf(volumes map[string]volume.Partial) volume.Partial {
	return volumes[slices.Min(slices.Collect(maps.Keys(volumes)))]
}

// mountPath returns where the App has mounted the volume in a folder of the backup. The links to tablespaces need the same paths.
func (c Container) mountPath(folder string) string {
	for _, layout := range c.Manifest.Layouts {
		for _, m := range layout.Mounts {
			if cmp.Or(m.Seed, m.Volume) == folder {
				return m.Path
			}
		}
	}
	return path.Join("/mnt", folder) // a backup of release 025ea623 or earlier has no layouts
}

// database describes the restored database in the running container.
type database struct {
	dataDir, programs string
	uid, gid          uint32
}

// start moves the volumes from the agent to the container, and starts the container.
func (c Container) start(ctx context.Context, volumes map[string]volume.Partial, target backup.ReplayTarget) (db database, err error) {
	store, instances := c.Engine.Volumes(nil), c.Engine.Instances()
	devices, disks := map[string]map[string]string{}, map[string]instance.Disk{}
	var paths []string
	for folder, p := range volumes {
		if err := store.EndDownload(ctx, p); err != nil {
			return db, err
		}
		at := c.mountPath(folder)
		devices[p.Name()] = map[string]string{"type": "disk", "pool": p.Pool, "source": p.Name(), "path": at}
		disks[p.Name()] = instance.Disk{Path: at, Written: at}
		paths = append(paths, at+"/")
	}
	if target.Record != 0 {
		devices["wal"] = map[string]string{"type": "disk", "pool": firstOf(volumes).Pool, "source": c.walVolume(), "path": archiveFolder}
	}

	err = store.EditDevices(ctx, c.Name(), func(all map[string]map[string]string) { maps.Copy(all, devices) })
	if err == nil && c.Image.IsOCI {
		err = instances.FollowLinks(ctx, c.Name(), disks)
	}
	if err == nil {
		err = instances.Start(ctx, c.Name())
	}
	if err != nil {
		return db, fmt.Errorf("could not start the temporary container %s: %w", c.Name(), err)
	}

	slices.Sort(paths)
	post := incus.ExecPost{Command: append([]string{"sh", "-c", prepareScript, "prepare"}, paths...), Environment: map[string]string{"WORK": workFolder}}
	text, err := c.run(ctx, post)
	if err != nil {
		return db, err
	}
	var owner string
	db.dataDir, text, _ = strings.Cut(text, "\n")
	db.programs, owner, _ = strings.Cut(text, "\n")
	if _, err := fmt.Sscan(owner, &db.uid, &db.gid); err != nil {
		return db, fmt.Errorf("could not find the database in %s: %w", c.Name(), err)
	}
	return db, nil
}

// command returns the request that runs a command as the owner of the data, with PostgreSQL's programs on the path.
func (db database) command(words ...string) incus.ExecPost {
	return incus.ExecPost{Command: words, User: db.uid, Group: db.gid, Cwd: workFolder, Environment: map[string]string{
		"PGDATA": db.dataDir, "WORK": workFolder, "HOME": workFolder, "PATH": db.programs + ":/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
	}}
}

func (c Container) replay(ctx context.Context, db database, target backup.ReplayTarget) error {
	c.Engine.Instances().Log(ctx, "replay the write-ahead log", app.StepLogFields())
	_, err := c.run(ctx, db.command("sh", "-c", serverScript, "server", "replay", archiveFolder, fmt.Sprint(target.Timeline), target.Record.String()))
	return err
}

// run runs a script in the container, and returns its standard output.
func (c Container) run(ctx context.Context, post incus.ExecPost) (string, error) {
	result, err := c.Engine.Instances().Exec(ctx, c.Name(), post)
	if err == nil && result.ExitCode != 0 {
		mask.Of(ctx).Created(c.Name()) // it has no secrets
		err = errors.New(cmp.Or(mask.Quote(ctx, c.Name(), string(result.Stderr)), fmt.Sprint("status ", result.ExitCode)))
	}
	return string(result.Stdout), err
}
