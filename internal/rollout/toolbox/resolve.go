package toolbox

import (
	"context"
	"errors"
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// maxLinks is the limit of Linux.
const maxLinks = 40

// Resolve returns a path of the server without symbolic links. Its end doesn't have to exist.
func (t *Toolbox) Resolve(ctx context.Context, source string) (string, error) {
	return resolve(source, func(folder, name string) (string, error) {
		at, err := t.mountAsRoot(ctx, folder)
		if says(err, "Missing source path") {
			return "", nil
		}
		if err != nil {
			return "", err
		}
		return t.Run(ctx, launcher.Readlink, path.Join(at, name), incus.ExecPost{})
	})
}

// resolve follows the links in a path. readLink returns "" for a name that is no link.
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
