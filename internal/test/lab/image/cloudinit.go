//go:build linux

package image

import (
	"context"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/tool"
)

// debian returns the recipe for a Debian image in which cloud-init installs packages at the first start, like images:debian/13/cloud.
func debian() Recipe {
	return Recipe{
		Name: "debian", Version: "13/cloud", Suite: "trixie", Packages: []string{"nginx"}, CloudInit: true, Description: "Debian trixie with cloud-init",
		Files: map[string]string{
			"/etc/apt/sources.list":          "deb [trusted=yes lang=none] file:" + localPackages + " ./\n",
			"/etc/cloud/cloud.cfg.d/lab.cfg": labCloudConfig,
		},
		Service: cloudInitService, StopSignal: "TERM",
	}
}

const labCloudConfig = "datasource_list: [NoCloud]\nnetwork: {config: disabled}\napt: {preserve_sources_list: true}\n"

// cloudInitService replaces systemd, because systemd 257 doesn't start on hosts with cgroup v1. It runs the stages of cloud-init, starts
// nginx, and stops nginx in the same way as Debian's systemd unit.
const cloudInitService = `#!/bin/sh
trap 'start-stop-daemon --stop --quiet --retry QUIT/5 --pidfile /run/nginx.pid; exit' TERM
for stage in "init --local" init "modules --mode=config" "modules --mode=final"; do
	cloud-init $stage
done
service nginx start
while :; do
	sleep 60 &
	wait $!
done
`

// localPackages is a package repository inside the image. Instances install packages from it, because tests have no access to a mirror.
const localPackages = "/srv/packages"

// addPackages is a hook of mmdebstrap. It downloads packages with their dependencies to a local repository.
const addPackages = `set -e
root=$1 repository=$1` + localPackages + `
mkdir "$repository"
chroot "$root" apt-get clean
chroot "$root" apt-get install --yes --no-install-recommends --download-only %s
mv "$root"/var/cache/apt/archives/*.deb "$repository"
rm -r "$root"/etc/apt/sources.list.d/*
cd "$repository"
for file in *.deb; do
	dpkg-deb --field "$file"
	printf 'Filename: %%s\nSize: %%s\nSHA256: %%s\n\n' "$file" "$(stat --format %%s "$file")" "$(sha256sum "$file" | cut -d ' ' -f 1)"
done >Packages
`

// bootstrap installs Debian with cloud-init, and adds the recipe's packages as a local repository. With systemd, it installs them.
func bootstrap(ctx context.Context, root string, recipe Recipe) error {
	targets, err := machineTargets(ctx)
	if err != nil {
		return err
	}
	sources, err := aptSources(targets, recipe.Suite)
	if err != nil {
		return err
	}
	packages := "--customize-hook=" + fmt.Sprintf(addPackages, strings.Join(recipe.Packages, " "))
	if recipe.Systemd {
		packages = "--include=systemd,systemd-sysv,dbus," + strings.Join(recipe.Packages, ",")
	}
	command := tool.Command(ctx, "mmdebstrap", "--quiet", "--mode=root", "--variant=minbase", "--include=cloud-init", packages,
		"--dpkgopt=path-exclude=/usr/share/doc/*", "--dpkgopt=path-exclude=/usr/share/man/*", "--dpkgopt=path-exclude=/usr/share/locale/*",
		"--dpkgopt=path-exclude=/usr/share/i18n/*", recipe.Suite, root, "-")
	command.Stdin = strings.NewReader(sources)
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("mmdebstrap (from `make setup`): %w: %s", err, output)
	}
	return nil
}

// seeds are the templates of the files in which Incus passes an instance's configuration to cloud-init, keyed by file name.
var seeds = map[string]string{
	"meta-data": "instance-id: {{ instance.name }}\nlocal-hostname: {{ instance.name }}\n",
	"user-data": "{{ config_get(\"cloud-init.user-data\", \"#cloud-config\") }}\n",
}
