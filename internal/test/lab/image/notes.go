//go:build linux

package image

import (
	"context"
	_ "embed"
	"fmt"
	"path/filepath"
)

//go:embed notes/main.go
var notesSource []byte

// addNotes compiles the notes application into the root file system.
func addNotes(ctx context.Context, root string) error {
	return compile(ctx, map[string][]byte{"main.go": notesSource}, filepath.Join(root, "usr/local/bin/notes"))
}

// notes returns the recipe for a release of the notes application, a small web application with a SQLite database. See
// notes/main.go for the behaviours.
func notes(version, behaviour string) Recipe {
	return Recipe{
		Name: "notes", Version: version, Description: "Web application with a SQLite database; behaviour " + behaviour,
		Suite: "bookworm", Packages: []string{"sqlite3"}, Notes: true, StopSignal: "TERM",
		Service: fmt.Sprintf("#!/bin/sh\nexec /usr/local/bin/notes -version %s -behaviour %s\n", version, behaviour),
	}
}

// vaultwarden returns the recipe for a system image with a substitute for Vaultwarden: the notes application with its data in
// /data.
func vaultwarden(version string) Recipe {
	recipe := notes(version, "good")
	recipe.Name, recipe.Description = "vaultwarden", "Substitute for Vaultwarden"
	recipe.Service = fmt.Sprintf("#!/bin/sh\nexport STORE_PATH=/data PORT=80\nexec /usr/local/bin/notes -version %s\n", version)
	return recipe
}

// officialVaultwarden is like https://github.com/dani-garcia/vaultwarden, with the notes application instead of Vaultwarden.
func officialVaultwarden(tag, behaviour string) Recipe {
	return Recipe{
		Name: "official-vaultwarden", Version: tag, Suite: "bookworm", Description: "An application like the image vaultwarden/server",
		Packages: append([]string{"sqlite3", "curl"}, debianBase...), Notes: true,
		Directories: []Directory{{Path: "/data", Mode: 0o755}},
		Official: &Official{
			Repository: "vaultwarden/server", Tag: tag,
			Config: Config{
				Cmd:     []string{"/usr/local/bin/notes", "-version=" + tag, "-behaviour=" + behaviour},
				Env:     []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "STORE_PATH=/data", "PORT=80"},
				Volumes: map[string]struct{}{"/data": {}}, ExposedPorts: map[string]struct{}{"80/tcp": {}},
			},
		},
	}
}

// officialGrafana is like https://github.com/grafana/grafana, with the notes application instead of Grafana. It runs as a user of its own, and
// its data directory already contains a file.
func officialGrafana(tag string) Recipe {
	const data = "/var/lib/grafana"
	recipe := officialVaultwarden(tag, "good")
	recipe.Name, recipe.Description = "official-grafana", "An application like the image grafana/grafana"
	recipe.Users = []User{{Name: "grafana", ID: 472, Home: data}}
	recipe.Directories = []Directory{{Path: data, User: 472, Mode: 0o750}, {Path: data + "/plugins", User: 472, Mode: 0o755}}
	recipe.Files = map[string]string{data + "/plugins/README": "from the image\n"}
	official := *recipe.Official
	official.Repository = "grafana/grafana"
	official.Config.User, official.Config.Volumes = "472", nil
	official.Config.Env = []string{official.Config.Env[0], "STORE_PATH=" + data, "PORT=3000"}
	official.Config.ExposedPorts = map[string]struct{}{"3000/tcp": {}}
	recipe.Official = &official
	return recipe
}
