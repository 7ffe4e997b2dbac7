package toolbox

import (
	"context"
	"errors"
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// maxLinks is the maximum number of symbolic links to follow in one path. Linux has the same limit.
const maxLinks = 40

// Resolve returns a host path with all symbolic links resolved. The last components of the path don't have to exist. It mounts each parent folder in
// turn to read the link in it, because a link's target refers to the host's file system and can't be followed inside the toolbox.
func (t *Toolbox) Resolve(ctx context.Context, source string) (string, error) {
	return resolve(source, func(folder, name string) (string, error) {
		mountPath, err := t.mountAsRoot(ctx, folder)
		if errorContains(err, "Missing source path") {
			return "", nil
		}
		if err != nil {
			return "", err
		}
		return t.Run(ctx, launcher.Readlink, path.Join(mountPath, name), noStreams)
	})
}

// resolve follows the symbolic links in a path, one component at a time. readLink returns the target of the link name in folder, or "" if name is
// not a link.
func resolve(source string, readLink func(folder, name string) (string, error)) (string, error) {
	resolved := "/"
	rest := source
	for links := 0; rest != ""; {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		if name == "" || name == "." || name == ".." {
			resolved = path.Join(resolved, name)
			continue
		}

		target, err := readLink(resolved, name)
		if err != nil {
			return "", err
		}
		if target == "" {
			resolved = path.Join(resolved, name)
			continue
		}

		links++
		if links > maxLinks {
			return "", errors.New("its symbolic links form a loop")
		}
		if path.IsAbs(target) {
			resolved = "/"
		}
		rest = target + "/" + rest
	}
	return resolved, nil
}
