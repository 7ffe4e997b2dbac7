package toolbox

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/dataloss"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
)

// Storage is the shared storage of a stack, as one node has it.
type Storage struct {
	tools      *Toolbox
	export, at string
}

// UseStorage is Use for the value of shared_storage; see launcher.Export.
func UseStorage(ctx context.Context, instances *instance.Client, at Host, export string, use func(Storage) error) error {
	mount := func(t *Toolbox) (string, error) { return t.mountAsRoot(ctx, export) }
	if share, isNFS := launcher.Export(export); isNFS {
		share.Path = VolumePath
		at.shares = []launcher.Share{share}
		at.volume = renderer.Tmpfs{Path: share.Path}.Device()
		mount = func(t *Toolbox) (string, error) { return share.Path, t.awaitShare(ctx, share.Path) }
	}

	return Use(ctx, instances, at, func(t *Toolbox) error {
		top, err := mount(t)
		if says(err, "Missing source path") {
			return ErrMissing
		}
		if err != nil {
			return err
		}
		return use(Storage{tools: t, export: export, at: top})
	})
}

func (t *Toolbox) awaitShare(ctx context.Context, at string) error {
	if _, err := t.Run(ctx, launcher.Await, at, incus.ExecPost{}); err != nil {
		return fmt.Errorf("%w: %s", err, cmp.Or(t.instances.LastOutput(ctx, t.name, false), "no cause is known"))
	}
	return nil
}

// Do runs a command of launcher.Toolbox for a folder whose name begins with the export.
func (s Storage) Do(ctx context.Context, tool, folder string) error {
	_, err := s.Is(ctx, tool, folder)
	return err
}

// Is returns the answer of launcher.Missing or launcher.Empty.
func (s Storage) Is(ctx context.Context, tool, folder string) (bool, error) {
	answer, err := s.run(ctx, tool, folder)
	return answer == tool, err
}

func (s Storage) run(ctx context.Context, tool, folder string) (string, error) {
	return s.tools.Run(ctx, tool, path.Join(s.at, strings.TrimPrefix(folder, s.export)), incus.ExecPost{})
}

// Inspect returns what the folder of a volume has. wanted is the mark that it should have.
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
	return dataloss.Found{Content: dataloss.ContentIf(!empty), Mark: wanted.Among(marks)}, err
}

// Mark gives the folder of a volume one more mark.
func (s Storage) Mark(ctx context.Context, folder string, m dataloss.Mark) error {
	return s.Do(ctx, launcher.Mark, path.Join(folder, launcher.MarkPrefix+m.String()))
}
