//go:build linux

package image

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// currentEtcd has the release that the examples recommend, whatever its tag. Debian has only etcd 3.5, so it is compiled from its makers' Go modules.
func currentEtcd(tag string) Recipe {
	const release = "v3.7.5"
	recipe := officialEtcd(tag, "")
	recipe.Packages, recipe.Without = nil, nil
	recipe.Links = nil
	recipe.Directories = []Directory{{Path: "/var/lib/etcd", Mode: 0o755}}
	recipe.GoPrograms = map[string]string{
		"etcd": "go.etcd.io/etcd/server/v3@" + release, "etcdctl": "go.etcd.io/etcd/etcdctl/v3@" + release, "etcdutl": "go.etcd.io/etcd/etcdutl/v3@" + release,
	}
	return recipe
}

// compileGoPrograms builds Recipe.GoPrograms as dependencies of a temporary module, which ignores their replacements.
func compileGoPrograms(ctx context.Context, root string, programs map[string]string) error {
	module, err := os.MkdirTemp("", "programs-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(module)

	commands := [][]string{{"mod", "init", "programs"}, append([]string{"get"}, slices.Sorted(maps.Values(programs))...)}
	for name, program := range programs {
		pkg, _, _ := strings.Cut(program, "@")
		commands = append(commands, []string{"build", "-ldflags=-s -w", "-o", filepath.Join(root, "usr/local/bin", name), pkg})
	}
	for _, arguments := range commands {
		command := exec.CommandContext(ctx, "go", arguments...)
		command.Dir, command.Env = module, append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off")
		if output, err := command.CombinedOutput(); err != nil {
			return fmt.Errorf("go %s: %w: %s", strings.Join(arguments, " "), err, output)
		}
	}
	return nil
}
