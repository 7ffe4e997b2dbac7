//go:build linux

package image

import (
	"context"
	_ "embed"
	"path"
	"path/filepath"
)

//go:embed application/main.go
var applicationSource []byte

// addApplication compiles the program named "application" into the root file system.
func addApplication(ctx context.Context, root string) error {
	return compile(ctx, map[string][]byte{"main.go": applicationSource}, filepath.Join(root, "usr/local/bin/application"))
}

const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// application describes a substitute for the image of a self-hosted application.
type application struct {
	repository        string
	tag, next, broken string // the release in the example, a later one, and a release that damages its data
	config            Config
	user              User
	directories       []Directory
	volumes           []string          // the image's VOLUMEs
	files, links      map[string]string // as in Recipe
	// scripts replace the programs of the real image, by path. They fail if a requirement of the real program is not met.
	scripts map[string]string
}

func (a application) recipe() Recipe {
	a.config.Env = append(a.config.Env, defaultPath, "RELEASE="+a.tag)
	a.config.Volumes = map[string]struct{}{}
	for _, volume := range a.volumes {
		a.config.Volumes[volume] = struct{}{}
	}
	recipe := Recipe{
		Name: "application-" + path.Base(a.repository), Version: a.tag, Description: "An application like the image " + a.repository,
		Application: true, Directories: a.directories, Files: a.files, Links: a.links,
		Official: &Official{
			Repository: a.repository, Tag: a.tag, Config: a.config, Busybox: true, Programs: map[string]string{},
			Releases: map[string][]string{a.next: {"RELEASE=" + a.next}, a.broken: {"RELEASE=" + a.broken, "BROKEN=1"}},
		},
	}
	if a.user.Name != "" {
		recipe.Users = []User{a.user}
	}
	for file, script := range a.scripts {
		recipe.Official.Programs[file] = scriptHeader + script + "\n"
	}
	return recipe
}

// scriptHeader makes a script fail if a variable is not set, and defines shell functions that check requirements. The images have
// no PostgreSQL client, so the function "database" only opens a TCP connection. It saves the credentials in /tmp/database, so
// that the test can verify them.
const scriptHeader = `#!/bin/sh
set -eu
fail() { echo "Error: $*" >&2; exit 1; }
volume() { grep -q " $1 " /proc/mounts && [ -w "$1" ] || fail "$1 is not a writable volume"; }
secret() { grep -q . "$1" || fail "can't read the secret $1"; }
reach() { nc -w 20 "$1" "$2" -e true || fail "can't connect to $1:$2"; }
database() { reach "$1" 5432; secret "$4"; echo "host=$1 dbname=$2 user=$3 password=$(cat "$4")" >/tmp/database; }
`

// curlScript supports only "curl OPTIONS URL".
const curlScript = `exec wget -q -O - "$2"`

// s6Overlay returns an init that runs a service and handles signals as s6-overlay 3 does: SIGINT means reboot. When it has stopped
// the service, it appends what it does next to /config/shutdowns.
func s6Overlay(service string) string {
	return `
[ $$ = 1 ] || fail "s6-overlay must be process 1"
cp /bin/busybox /run/true && /run/true || fail "s6-overlay must run programs in /run"
volume /config
shutdown() { kill $!; wait $! || true; sleep 3; echo "$1" >>/config/shutdowns; exec "$1" -f -n; }
trap 'shutdown reboot' INT
trap 'shutdown halt' TERM USR2
trap 'shutdown poweroff' PWR USR1
` + service + ` &
wait $!`
}
