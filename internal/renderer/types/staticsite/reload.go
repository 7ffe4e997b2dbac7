package staticsite

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Reload implements renderer.Reloader. It uploads all new files under temporary names, renames them, and then deletes old
// files. HTML pages are renamed last, since they refer to the other files. Until Reload is done, the inventory lists both
// old and new files, so that the next reload can clean up after a crash.
func (Renderer) Reload(ctx context.Context, machine renderer.Machine, a renderer.App, instance string, spec renderer.Spec) error {
	s := site{machine: machine, instance: instance, root: a.Params.String("root")}
	if err := s.change(ctx, spec.InPlace.Files); err != nil {
		return fmt.Errorf("could not update the content of %s: %w", instance, err)
	}
	return nil
}

// site manages the files that one instance serves.
type site struct {
	machine  renderer.Machine
	instance string
	root     string
}

func (s site) change(ctx context.Context, files []renderer.File) error {
	var wanted []renderer.File
	var names []string
	for _, f := range files {
		if name, ok := strings.CutPrefix(f.Path, s.root+"/"); ok && f.Path != inventoryPath {
			wanted, names = append(wanted, f), append(names, name)
		}
	}
	have, err := s.readInventory(ctx)
	if err != nil {
		return err
	}
	if err := s.writeInventory(ctx, slices.Concat(have, names)); err != nil {
		return err
	}
	stale := slices.DeleteFunc(slices.Clone(have), func(name string) bool { return slices.Contains(names, name) })
	// First delete the old files that are in the way: a file may become a folder, or a folder a file.
	blocking := slices.DeleteFunc(slices.Clone(stale), func(name string) bool { return !blocks(name, names) })
	if err := s.remove(ctx, blocking); err != nil {
		return err
	}
	for _, f := range wanted {
		f.Path = staged(f.Path)
		if err := s.machine.PushFile(ctx, s.instance, f); err != nil {
			return fmt.Errorf("could not upload %s: %w", f.Path, err)
		}
	}
	if err := s.moveIntoPlace(ctx, wanted); err != nil {
		return err
	}
	if err := s.remove(ctx, stale); err != nil {
		return err
	}
	return s.writeInventory(ctx, names)
}

func staged(p string) string { return path.Join(path.Dir(p), stagedPrefix+path.Base(p)) }

// blocks reports whether a path conflicts with one of names, as "a" does with "a/b".
func blocks(name string, names []string) bool {
	return slices.ContainsFunc(names, func(other string) bool {
		return strings.HasPrefix(other, name+"/") || strings.HasPrefix(name, other+"/")
	})
}

// format0InventoryPath is where an instance of format 0 has its inventory until its first reload.
const format0InventoryPath = "/var/lib/homelab-ops/static-site"

func (s site) readInventory(ctx context.Context) ([]string, error) {
	result, err := s.exec(ctx, []string{"cat", inventoryPath})
	if err == nil && result.ExitCode != 0 {
		result, err = s.exec(ctx, []string{"cat", format0InventoryPath})
	}
	if err != nil {
		return nil, fmt.Errorf("could not read %s: %w", inventoryPath, err)
	}
	if result.ExitCode != 0 {
		return nil, nil // no inventory yet: the provider has created no files
	}
	return parseInventory(string(result.Stdout)), nil
}

func (s site) writeInventory(ctx context.Context, names []string) error {
	names = slices.Clone(names)
	slices.Sort(names)
	f := inventory(slices.Compact(names))
	next := f
	next.Path = staged(f.Path)
	if err := s.machine.PushFile(ctx, s.instance, next); err != nil {
		return fmt.Errorf("could not upload %s: %w", next.Path, err)
	}
	return s.moveIntoPlace(ctx, []renderer.File{f})
}

// argumentsAtMost is the maximum number of arguments per command. It keeps command lines well below the kernel's limit of 2 MiB. It must
// be even, because moveIntoPlace passes pairs of paths.
const argumentsAtMost = 200

// moveIntoPlace renames staged files to their final names.
func (s site) moveIntoPlace(ctx context.Context, files []renderer.File) error {
	files = slices.Clone(files)
	slices.SortStableFunc(files, func(a, b renderer.File) int { return pageLast(a.Path) - pageLast(b.Path) })
	var pairs []string
	for _, f := range files {
		pairs = append(pairs, staged(f.Path), f.Path)
	}
	// Reject a target that is a folder, because mv would move the file into it. Skip files that an earlier attempt has
	// already renamed.
	const script = `while [ $# -gt 1 ]; do
if [ -d "$2" ]; then echo "$2 is a folder" >&2; exit 1; fi
if [ -e "$1" ] || [ ! -e "$2" ]; then mv -f -- "$1" "$2" || exit 1; fi
shift 2
done`
	return s.inBatches(ctx, script, pairs)
}

func pageLast(p string) int {
	if strings.HasSuffix(p, ".html") || strings.HasSuffix(p, ".htm") {
		return 1
	}
	return 0
}

// remove deletes files, then the folders that became empty.
func (s site) remove(ctx context.Context, names []string) error {
	var paths []string
	for _, name := range names {
		p := path.Join(s.root, name)
		paths = append(paths, p, staged(p))
	}
	if err := s.inBatches(ctx, `for f in "$@"; do if [ -f "$f" ] || [ -L "$f" ]; then rm -f -- "$f" || exit 1; fi; done`, paths); err != nil {
		return err
	}
	var folders []string
	for _, name := range names {
		for above := path.Dir(name); above != "."; above = path.Dir(above) {
			folders = append(folders, path.Join(s.root, above))
		}
	}
	slices.Sort(folders)
	folders = slices.Compact(folders)
	slices.Reverse(folders) // inner folders first
	// rmdir leaves non-empty folders alone.
	return s.inBatches(ctx, `for d in "$@"; do rmdir -- "$d" 2>/dev/null; done; true`, folders)
}

// exec runs a command, and runs it again if the outcome is unknown. All commands in this package are safe to repeat.
func (s site) exec(ctx context.Context, command []string) (incus.ExecResult, error) {
	return renderer.ExecRepeatable(ctx, func(ctx context.Context) (incus.ExecResult, error) {
		return s.machine.Exec(ctx, s.instance, incus.ExecPost{Command: command})
	})
}

// inBatches runs a shell script once per batch of args, as xargs does.
func (s site) inBatches(ctx context.Context, script string, args []string) error {
	for batch := range slices.Chunk(args, argumentsAtMost) {
		result, err := s.exec(ctx, append([]string{"sh", "-c", script, "sh"}, batch...))
		if err != nil {
			return err
		}
		if result.ExitCode != 0 {
			return fmt.Errorf("exit code %d: %s", result.ExitCode, strings.TrimSpace(string(result.Stderr)))
		}
	}
	return nil
}
