package toolbox

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/mount"
)

// This file inspects and creates paths on the host. Where possible, it uses ID-mapped mounts (the option "shift" of a disk device), with which files
// have the same owners in the container as on the host. A parameter named source is a path on the host, as in the disk device that mounts it.

// ErrMissing means that a path doesn't exist on the host.
var ErrMissing = errors.New("it does not exist on the server")

// MaxFileSystems is the maximum number of file systems below one folder. Each of them may need its own disk device.
const MaxFileSystems = 200

// Path describes a folder or a file on the host.
type Path struct {
	IsFolder bool
	// FileSystems lists the file system that contains the path, followed by those mounted below the path. Parents come before their children.
	FileSystems []FileSystem
}

// FileSystem is a file system at or below a Path.
type FileSystem struct {
	mount.Point
	CanIDMap bool   // the file system supports ID-mapped mounts
	Denied   string // what the toolbox may not do without ID mapping: launcher.Unreadable, launcher.Unwritable, or empty
}

// IsEmpty reports whether a host path is a folder that contains no files, including in its subfolders.
func (t *Toolbox) IsEmpty(ctx context.Context, source string) (bool, error) {
	found, err := t.Inspect(ctx, source)
	if err != nil {
		return false, err
	}

	for _, f := range found.FileSystems {
		device := map[string]string{"source": path.Join(source, f.Path), "readonly": "true"}
		if f.CanIDMap {
			device["shift"] = "true" // otherwise the toolbox couldn't read a private folder
		}
		mountPath, err := t.Mount(ctx, device)
		if err != nil {
			return false, err
		}
		// The subcommand prints its own name if the folder is empty.
		if output, err := t.Run(ctx, launcher.Empty, mountPath, noStreams); err != nil || output != launcher.Empty {
			return false, err
		}
	}
	return true, nil
}

// Inspect finds out whether a host path is a folder, and which file systems it consists of. It returns ErrMissing if the path doesn't exist.
func (t *Toolbox) Inspect(ctx context.Context, source string) (Path, error) {
	// Incus allows a recursive mount only for a folder. If it refuses for that reason, source is a file, and is mounted again without the option.
	mountPath, err := t.Mount(ctx, map[string]string{"source": source, "recursive": "true"})
	found := Path{IsFolder: err == nil}
	if errorContains(err, "recursive option is only supported") {
		mountPath, err = t.Mount(ctx, map[string]string{"source": source})
	}
	if errorContains(err, "Missing source path") {
		return found, ErrMissing
	} else if err != nil {
		return found, err
	}

	points, err := mount.Below(ctx, t.instances.Incus, t.name, mountPath)
	if len(points) > MaxFileSystems {
		return found, fmt.Errorf("more than %d file systems are mounted below it", MaxFileSystems)
	}
	for _, p := range points {
		f := FileSystem{Point: p}
		f.CanIDMap, err = t.canIDMap(ctx, p.Kind, path.Join(source, p.Path))
		if err == nil && !f.CanIDMap {
			f.Denied, err = t.Run(ctx, launcher.Access, path.Join(mountPath, p.Path), noStreams)
		}
		if err != nil {
			break
		}
		found.FileSystems = append(found.FileSystems, f)
	}
	return found, err
}

// canIDMap reports whether a file system type supports ID-mapped mounts. That depends on the kernel, the driver and the project, so canIDMap tries to
// mount source, once for each type.
func (t *Toolbox) canIDMap(ctx context.Context, fsType, source string) (bool, error) {
	if _, tried := t.idMapSupport[fsType]; !tried {
		_, err := t.Mount(ctx, map[string]string{"source": source, "shift": "true", "readonly": "true"})
		if err != nil && !isIDMapUnsupported(err) {
			return false, err
		}
		t.idMapSupport[fsType] = err == nil
	}
	return t.idMapSupport[fsType], nil
}

// Create creates a folder on the host, including missing parents. The new folders belong to root.
func (t *Toolbox) Create(ctx context.Context, folder string) error {
	// Only an existing folder can be mounted, so go up until the mount succeeds.
	for parent := path.Dir(folder); ; parent = path.Dir(parent) {
		mountPath, err := t.mountAsRoot(ctx, parent)
		if err == nil {
			_, err = t.Run(ctx, launcher.Mkdir, path.Join(mountPath, strings.TrimPrefix(folder, parent)), noStreams)
		}
		if !errorContains(err, "Missing source path") || parent == "/" {
			return err
		}
	}
}

// mountAsRoot mounts a host folder with ID mapping, so that root in the toolbox acts as root of the host. If ID mapping isn't available, it falls
// back to an ordinary mount.
func (t *Toolbox) mountAsRoot(ctx context.Context, folder string) (string, error) {
	mountPath, err := t.Mount(ctx, map[string]string{"source": folder, "shift": "true"})
	if isIDMapUnsupported(err) {
		return t.Mount(ctx, map[string]string{"source": folder})
	}
	return mountPath, err
}

func isIDMapUnsupported(err error) bool {
	return errorContains(err, "idmapping abilities") || errorContains(err, `"shift" property`)
}

// errorContains reports whether the message of err contains text. Incus has no error codes for problems with devices.
func errorContains(err error, text string) bool {
	return err != nil && strings.Contains(err.Error(), text)
}
