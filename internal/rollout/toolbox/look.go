package toolbox

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/mount"
)

// ErrMissing means that the server doesn't have a path.
var ErrMissing = errors.New("it does not exist on the server")

// MaxFileSystems limits the file systems below one folder, each of which may need a device.
const MaxFileSystems = 200

// Path is a folder or a file of the server.
type Path struct {
	Folder bool
	// FileSystems are the one that has the path, and then those that are mounted below it, each after its parent.
	FileSystems []FileSystem
}

// FileSystem is a part of a Path.
type FileSystem struct {
	mount.Point
	Maps   bool   // it can be mounted with the owners that the server sees
	Denied string // otherwise, the answer to launcher.Access
}

// IsEmpty reports whether a path of the server is a folder without any file.
func (t *Toolbox) IsEmpty(ctx context.Context, source string) (bool, error) {
	found, err := t.Inspect(ctx, source)
	if err != nil {
		return false, err
	}
	for _, f := range found.FileSystems {
		device := map[string]string{"source": path.Join(source, f.Path), "readonly": "true"}
		if f.Maps {
			device["shift"] = "true" // otherwise the toolbox couldn't read a private folder
		}
		at, err := t.Mount(ctx, device)
		if err != nil {
			return false, err
		}
		if answer, err := t.Run(ctx, launcher.Empty, at, incus.ExecPost{}); err != nil || answer != launcher.Empty {
			return false, err
		}
	}
	return true, nil
}

// Inspect examines a path of the server.
func (t *Toolbox) Inspect(ctx context.Context, source string) (Path, error) {
	at, err := t.Mount(ctx, map[string]string{"source": source, "recursive": "true"})
	found := Path{Folder: err == nil}
	if says(err, "recursive option is only supported") {
		at, err = t.Mount(ctx, map[string]string{"source": source})
	}
	if says(err, "Missing source path") {
		return found, ErrMissing
	} else if err != nil {
		return found, err
	}
	points, err := mount.Below(ctx, t.instances.Incus, t.name, at)
	if len(points) > MaxFileSystems {
		return found, fmt.Errorf("more than %d file systems are mounted below it", MaxFileSystems)
	}
	for _, p := range points {
		f := FileSystem{Point: p}
		f.Maps, err = t.canMap(ctx, p.Kind, path.Join(source, p.Path))
		if err == nil && !f.Maps {
			f.Denied, err = t.Run(ctx, launcher.Access, path.Join(at, p.Path), incus.ExecPost{})
		}
		if err != nil {
			break
		}
		found.FileSystems = append(found.FileSystems, f)
	}
	return found, err
}

// canMap tries an ID-mapped mount, because it depends on the kernel, the driver and the project.
func (t *Toolbox) canMap(ctx context.Context, kind, source string) (bool, error) {
	if _, tried := t.maps[kind]; !tried {
		_, err := t.Mount(ctx, map[string]string{"source": source, "shift": "true", "readonly": "true"})
		if err != nil && !cannotMap(err) {
			return false, err
		}
		t.maps[kind] = err == nil
	}
	return t.maps[kind], nil
}

// Create creates a folder of the server, with its parents. They belong to root.
func (t *Toolbox) Create(ctx context.Context, folder string) error {
	for parent := path.Dir(folder); ; parent = path.Dir(parent) {
		at, err := t.mountAsRoot(ctx, parent)
		if err == nil {
			_, err = t.Run(ctx, launcher.Mkdir, path.Join(at, strings.TrimPrefix(folder, parent)), incus.ExecPost{})
		}
		if !says(err, "Missing source path") || parent == "/" {
			return err
		}
	}
}

// mountAsRoot mounts a folder of the server with its owners, if that is possible.
func (t *Toolbox) mountAsRoot(ctx context.Context, folder string) (string, error) {
	at, err := t.Mount(ctx, map[string]string{"source": folder, "shift": "true"})
	if cannotMap(err) {
		return t.Mount(ctx, map[string]string{"source": folder})
	}
	return at, err
}

func cannotMap(err error) bool {
	return says(err, "idmapping abilities") || says(err, `"shift" property`)
}

// says looks into a message of Incus, which has no codes for the errors of devices.
func says(err error, text string) bool { return err != nil && strings.Contains(err.Error(), text) }
