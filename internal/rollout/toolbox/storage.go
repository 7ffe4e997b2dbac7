package toolbox

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/dataloss"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
)

// Storage gives access, from one node, to a stack's shared storage: a host folder or NFS export in which each volume is a subfolder.
type Storage struct {
	toolbox   *Toolbox
	export    string // the value of shared_storage
	mountPath string // the path at which the storage is mounted in the toolbox
}

// UseStorage starts a toolbox, mounts the shared storage in it, calls use, and deletes the toolbox. export is the value of the argument
// shared_storage, either a host path or an NFS export such as "nas:/export/shop". UseStorage returns ErrMissing if the host path doesn't exist.
func UseStorage(ctx context.Context, instances *instance.Client, host Host, export string, use func(Storage) error) error {
	mount := func(t *Toolbox) (string, error) { return t.mountAsRoot(ctx, export) }
	if share, isNFS := launcher.NFSShareOf(export); isNFS {
		// The toolbox starts with a tmpfs at the mount point, and the server then mounts the share there.
		share.Path = VolumePath
		host.nfsShares = []launcher.Share{share}
		host.initialDisk = renderer.Tmpfs{Path: share.Path}.Device()
		mount = func(t *Toolbox) (string, error) { return share.Path, t.awaitShare(ctx, share.Path) }
	}

	return Use(ctx, instances, host, func(t *Toolbox) error {
		mountPath, err := mount(t)
		if errorContains(err, "Missing source path") {
			return ErrMissing
		}
		if err != nil {
			return err
		}
		return use(Storage{toolbox: t, export: export, mountPath: mountPath})
	})
}

// awaitShare waits until an NFS share is mounted. If that fails, the error includes the container's last output, which may give the cause.
func (t *Toolbox) awaitShare(ctx context.Context, mountPath string) error {
	if _, err := t.Run(ctx, launcher.Await, mountPath, noStreams); err != nil {
		const fromCloudInit = false
		return fmt.Errorf("%w: %s", err, cmp.Or(t.instances.LastOutput(ctx, t.name, fromCloudInit), "no cause is known"))
	}
	return nil
}

// Do runs a subcommand of the launcher on a folder of the storage. As in all methods of Storage, folder must begin with the export.
func (s Storage) Do(ctx context.Context, subcommand, folder string) error {
	_, err := s.Is(ctx, subcommand, folder)
	return err
}

// Is runs the test launcher.Missing or launcher.Empty on a folder, and returns the result. These commands print their own name for true.
func (s Storage) Is(ctx context.Context, subcommand, folder string) (bool, error) {
	output, err := s.run(ctx, subcommand, folder)
	return output == subcommand, err
}

func (s Storage) run(ctx context.Context, subcommand, folder string) (string, error) {
	return s.toolbox.Run(ctx, subcommand, path.Join(s.mountPath, strings.TrimPrefix(folder, s.export)), noStreams)
}

// Inspect reports whether the folder of a volume exists and contains files, and how it is marked. A mark is an entry in the folder whose name
// records which volume's data the folder holds. A folder can have several marks, because copying data also copies them. Inspect returns the
// newest mark of the same volume as wanted, or else the newest mark of any volume.
func (s Storage) Inspect(ctx context.Context, folder string, wanted dataloss.Mark) (dataloss.Found, error) {
	missing, err := s.Is(ctx, launcher.Missing, folder)
	if err != nil || missing {
		return dataloss.Found{Content: dataloss.Empty, IsMissing: true}, err
	}
	names, err := s.run(ctx, launcher.Marks, folder)
	if err != nil || names == launcher.Unreadable {
		return dataloss.Found{Content: dataloss.Unreadable}, err
	}

	var marks []dataloss.Mark
	for name := range strings.FieldsSeq(names) {
		marks = append(marks, dataloss.ParseMark(strings.TrimPrefix(name, launcher.MarkPrefix)))
	}
	empty, err := s.Is(ctx, launcher.Empty, folder)
	return dataloss.Found{Content: dataloss.ContentIf(!empty), Mark: wanted.NewestAmong(marks)}, err
}

// Mark adds a mark to the folder of a volume. Existing marks stay.
func (s Storage) Mark(ctx context.Context, folder string, m dataloss.Mark) error {
	return s.Do(ctx, launcher.Mark, path.Join(folder, launcher.MarkPrefix+m.String()))
}
