package generic

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

var reloadParam = renderer.Param{
	Name: "reload", Kind: renderer.List,
	Description: "Command that makes the software load changed `files`, such as `params = { reload = [\"nginx\", \"-s\", \"reload\"] }`. With it, changes of the files' content are applied in place. " +
		"If the command fails, or the instance does not become healthy within 10 seconds, the old files are restored and the apply fails.",
}

// filesKey is the Incus key that lists the path, mode and owner of each file, so that changing any of them replaces the
// instance. Changing only a file's content triggers a reload.
const filesKey = "user.generic.files"

const reloadTimeout = time.Minute

// base returns the part of a Spec that the types in this package share.
func base(a renderer.App, id app.Identity) renderer.Spec {
	spec := renderer.Base(a, id)
	if len(a.Params.Strings(reloadParam.Name)) == 0 || len(spec.Files) == 0 {
		return spec
	}
	var list []string
	for _, f := range spec.Files {
		list = append(list, fmt.Sprintf("%s %o %d:%d", f.Path, f.Permissions(), f.UID, f.GID))
	}
	spec.Config[filesKey] = strings.Join(list, "\n")
	spec.Files, spec.InPlace.Files = nil, spec.Files
	return spec
}

// reloader implements renderer.Reloader by running the command in params.reload.
type reloader struct{}

// Reload implements renderer.Reloader. It can't be cancelled: an interrupted reload could leave files that the software
// has not loaded.
func (reloader) Reload(ctx context.Context, machine renderer.Machine, a renderer.App, instance string, spec renderer.Spec) error {
	var old []renderer.File
	for _, f := range spec.InPlace.Files {
		content, _, err := machine.ReadFile(ctx, instance, f.Path)
		if err != nil {
			return fmt.Errorf("could not read %s in %s: %w", f.Path, instance, err)
		}
		f.Content = content
		old = append(old, f)
	}
	command := a.Params.Strings(reloadParam.Name)
	err := load(ctx, machine, instance, command, spec.InPlace.Files)
	if err == nil {
		return nil
	}
	if failed := load(ctx, machine, instance, command, old); failed != nil {
		return errors.Join(err, fmt.Errorf("the old files could not be loaded either: %w", failed))
	}
	return err
}

func load(ctx context.Context, machine renderer.Machine, instance string, command []string, files []renderer.File) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reloadTimeout)
	defer cancel()
	for _, f := range files {
		if err := machine.PushFile(ctx, instance, f); err != nil {
			return fmt.Errorf("could not write %s in %s: %w", f.Path, instance, err)
		}
	}
	result, err := renderer.ExecRepeatable(ctx, func(ctx context.Context) (incus.ExecResult, error) {
		return machine.Exec(ctx, instance, incus.ExecPost{Command: command})
	})
	if err == nil && result.ExitCode != 0 {
		err = fmt.Errorf("exit code %d: %s", result.ExitCode, mask.Quote(ctx, instance, string(result.Stderr)+"\n"+string(result.Stdout)))
	}
	if err != nil {
		return fmt.Errorf("could not run %q in %s: %w", strings.Join(command, " "), instance, err)
	}
	return nil
}
