//go:build linux

package image

import (
	"time"
)

// Incus7 returns the recipe for a Debian root file system with Incus 7.0. tools/incus7 runs commands in it. It can't be used
// as the image of an instance.
func Incus7() Recipe {
	return Recipe{
		Name: "incus", Suite: "trixie-backports", Description: "Debian trixie with Incus",
		Packages: []string{
			"incus-base", "incus-client", "dnsmasq-base", "btrfs-progs", "e2fsprogs", "iproute2", "libbpf1", "libelf1t64", "libaudit1", "libpam0g", "tar",
			"bash", "coreutils", "util-linux", "mount", "findutils", "grep", "sed", "gzip", "procps", "sqlite3",
			"git", // tests build earlier releases
		},
		Without: []string{"containernetworking-plugins", "gnupg*", "gpg*", "dirmngr", "pinentry-*", "iptables", "openssl", "kmod"},
		Users:   []User{{Name: "incus", ID: 998, Home: "/nonexistent"}, {Name: "incus-admin", ID: 999, Home: "/nonexistent"}},
		Files: map[string]string{
			"/etc/subuid": "root:1000000:1000000000\n",
			"/etc/subgid": "root:1000000:1000000000\n",
			"/etc/containers/registries.conf.d/lab.conf": labRegistry,
		},
		Directories: []Directory{{Path: "/var/lib/lxcfs", Mode: 0o755}},
	}
}

// IncusNewest is Incus7 with the newest Incus of Debian's backports and its experimental suite. It is built again each month.
func IncusNewest() Recipe {
	recipe := Incus7()
	recipe.Name = "incus-newest"
	recipe.Description += time.Now().Format(" of January 2006")
	recipe.Experimental = "incus*"
	return recipe
}

// labRegistry redirects pulls from public registries to the lab's registry, so that tests can use official image names. The
// registry on port 5001 requires a login.
const labRegistry = `[[registry]]
prefix = "docker.io"
location = "127.0.0.1:5000"
insecure = true

[[registry]]
prefix = "ghcr.io"
location = "127.0.0.1:5000"
insecure = true

[[registry]]
prefix = "quay.io"
location = "127.0.0.1:5000"
insecure = true

[[registry]]
location = "127.0.0.1:5001"
insecure = true
`
