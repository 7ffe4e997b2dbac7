//go:build linux

package image

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// backupImages returns the recipes for tests of backups: restic, and servers that can store its repositories (REST, S3 with Garage, and SSH).
// The restic image imitates https://github.com/restic/restic/blob/master/docker/Dockerfile.release, but lacks the official image's ssh client.
func backupImages() []Recipe {
	newRecipe := func(name, repository, tag string, c Config, packages ...string) Recipe {
		c.Env = []string{defaultPath}
		return Recipe{
			Name: "official-" + name, Version: tag, Suite: "trixie", Description: name + " like the official image", Packages: packages,
			Without: []string{"libjs-*", "fonts-*", "sphinx-*"}, Official: &Official{Repository: repository, Tag: tag, Busybox: true, Config: c},
		}
	}

	garage := newRecipe("garage", "dxflrs/garage", "v2.2.0", Config{Cmd: []string{"garage", "server"}}, "libstdc++6")
	garage.Conda = "garage=2.2.0"
	return []Recipe{
		newRecipe("restic", "restic/restic", "0.18.1", Config{Entrypoint: []string{"/usr/bin/restic"}}, "restic"),
		newRecipe("rest-server", "restic/rest-server", "0.13.0", Config{Entrypoint: []string{"restic-rest-server"}}, "restic-rest-server"),
		garage,
		newRecipe("restic-ssh", "example/restic-ssh", "1", Config{Entrypoint: []string{"/usr/bin/restic"}},
			"restic", "openssh-client", "openssh-server", "libpam0g", "libaudit1"),
	}
}

// addConda downloads a conda-forge package, such as "garage=2.2.0", and copies the program of the same name to /usr/bin of the root file system
// at root.
func (b Builder) addConda(ctx context.Context, root, spec string) error {
	program, _, _ := strings.Cut(spec, "=")
	const script = `micromamba create -q -y --no-deps -p "$1" -c conda-forge "$2" && cp "$1/bin/$3" "$4" && rm -r "$1"`
	install := exec.CommandContext(ctx, "sh", "-c", script, "install",
		filepath.Join(b.cache(), "conda-"+program), spec, program, filepath.Join(root, "usr/bin"))
	if output, err := install.CombinedOutput(); err != nil {
		return fmt.Errorf("install %s, which needs micromamba: %w: %s", spec, err, output)
	}
	return nil
}
