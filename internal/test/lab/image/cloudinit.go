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
		Name: "debian", Version: "13/cloud", Suite: "trixie", Complete: true, Description: "Debian trixie with cloud-init",
		Packages: []string{"cloud-init"}, Offered: []string{"nginx"},
		Files: map[string]string{
			"/etc/apt/sources.list":          localSources,
			"/etc/cloud/cloud.cfg.d/lab.cfg": labCloudConfig,
		},
		Service: cloudInitService, StopSignal: "TERM",
	}
}

// debianForBuilds returns the recipe for a Debian image with systemd-networkd, like images:debian/13. It offers the packages that the example
// of the module postgres-ha installs.
func debianForBuilds() Recipe {
	return Recipe{
		Name: "debian", Version: "13/networkd", Suite: "trixie", Complete: true, Systemd: true, Description: "Debian trixie with systemd-networkd",
		Packages: []string{"systemd-resolved", "udev", "iproute2"},
		Offered:  []string{"postgresql-17", "patroni", "python3-etcd", "haproxy", "keepalived"},
		Remove:   []string{"etc/resolv.conf"}, // a link whose target doesn't exist yet
		Files: map[string]string{
			"/etc/apt/sources.list":             localSources,
			"/etc/hostname":                     "",
			"/etc/machine-id":                   "",
			"/etc/systemd/network/eth0.network": "[Match]\nName=eth0\n[Network]\nDHCP=yes\n[DHCPv4]\nUseDomains=yes\nUseMTU=yes\nClientIdentifier=mac\n",
		},
		Links: map[string]string{
			"/etc/resolv.conf": "../run/systemd/resolve/stub-resolv.conf",
			"/etc/systemd/system/multi-user.target.wants/systemd-networkd.service": "/usr/lib/systemd/system/systemd-networkd.service",
		},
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

const localSources = "deb [trusted=yes lang=none] file:" + localPackages + " ./\n"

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

// bootstrap installs Debian with the recipe's packages, and adds the offered ones as a local repository.
func bootstrap(ctx context.Context, root string, recipe Recipe) error {
	targets, err := machineTargets(ctx)
	if err != nil {
		return err
	}
	sources, err := aptSources(targets, recipe.Suite)
	if err != nil {
		return err
	}

	arguments := []string{"--quiet", "--mode=root", "--variant=minbase", "--include=" + strings.Join(recipe.Packages, ",")}
	if recipe.Systemd {
		arguments = append(arguments, "--include=systemd,systemd-sysv,dbus")
	}
	if len(recipe.Offered) > 0 {
		arguments = append(arguments, "--customize-hook="+fmt.Sprintf(addPackages, strings.Join(recipe.Offered, " ")))
	}
	for _, folder := range []string{"doc", "man", "locale", "i18n"} {
		arguments = append(arguments, "--dpkgopt=path-exclude=/usr/share/"+folder+"/*")
	}

	command := tool.Command(ctx, "mmdebstrap", append(arguments, recipe.Suite, root, "-")...)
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
