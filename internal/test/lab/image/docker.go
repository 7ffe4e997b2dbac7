//go:build linux

package image

// This file contains the recipes for tests that compare the provider with Docker: the Docker engine itself, and container images that report on
// the environment in which they run.

// Docker returns the recipe for a Debian root file system with Docker, Compose and Docker's registry, for package lab/docker.
func Docker() Recipe {
	return Recipe{
		Name: "docker", Suite: "trixie", Description: "Debian trixie with Docker",
		Packages: []string{
			"docker.io", "docker-cli", "docker-compose", "iptables", "iproute2", "mount", "libaudit1",
			"docker-registry", "gzip", "zstd", "skopeo",
		},
		Without: []string{"docker-buildx", "perl*"},
		Links:   map[string]string{"/usr/sbin/iptables": "xtables-nft-multi", "/usr/sbin/ip6tables": "xtables-nft-multi"},
	}
}

// probeScript is the program of the probe images. It serves /www on port 8080, and runs the shell commands that a test passes in these
// environment variables. The commands can use the functions at the top of the script.
//
//	FIRST  runs before anything else
//	SEE    runs once the server is up; its output goes to /dev/shm/seen, which even a service with a read-only root can write
//	STOP   runs when a signal arrives, with the signal's name in $SIGNAL
const probeScript = `#!/bin/sh
soon() { for _ in $(seq 100); do "$@" 2>/dev/null && return; sleep 0.2; done; echo "never: $*"; }
get() { wget -q -O - "http://$1:8080/"; }
can() { if (eval "$1") >/dev/null 2>&1; then echo "can: $1"; else echo "can't: $1"; fi; }
own() { ip -4 -o address show dev eth0 | awk -F '[ /]+' '{ print $4 }'; }
status() { grep -E "^($1):" /proc/$$/status; }
starts() { echo >>/tmp/starts; wc -l </tmp/starts; }
for signal in TERM INT QUIT HUP USR1; do trap "SIGNAL=$signal; eval \"\$STOP\"; exit 0" $signal; done
eval "$FIRST"
httpd -p 8080 -h /www
(eval "$SEE") >/dev/shm/seeing 2>&1
mv /dev/shm/seeing /dev/shm/seen
while :; do sleep 3600 & wait; done
`

// probeImages returns the recipes for the images that run probeScript, and for Traefik and Docker's registry. The probe images contain both the
// DNS resolver of glibc and that of busybox.
func probeImages() []Recipe {
	probe := func(tag string, c Config) Recipe {
		c.Entrypoint = []string{"probe"}
		c.Cmd = []string{"from", "the image"}
		c.Env = append(c.Env, defaultPath, "FROM_IMAGE=image")
		return Recipe{
			Name: "official-probe", Version: tag, Suite: "trixie", Packages: []string{"libc-bin"}, Description: "A program that tells what it sees",
			Remove:      []string{"usr/lib/*/gconv", "usr/lib/locale"},
			Users:       []User{{Name: "app", ID: 1000, Home: "/home/app"}, {Name: "other", ID: 1001, Home: "/home/other"}},
			Directories: []Directory{{Path: "/owned", User: 1000, Mode: 0o750}, {Path: "/srv/target", Mode: 0o755}},
			Links:       map[string]string{"/link": "/srv/target"},
			Files: map[string]string{
				"/etc/group":      "root:x:0:\nwheel:x:10:root\napp:x:1000:\nother:x:1001:\nmedia:x:2000:app\nvideo:x:44:\n",
				"/www/index.html": "answer\n", "/owned/seed": "seed\n", "/etc/nsswitch.conf": "hosts: files dns\n",
			},
			Official: &Official{
				Repository: "library/probe", Tag: tag, Busybox: true, Config: c, Programs: map[string]string{"/usr/local/bin/probe": probeScript},
			},
		}
	}

	// This image runs as an ordinary user, and its busybox has a file capability.
	capable := probe("capable", Config{User: "app"})
	capable.Official.Repository, capable.Official.Tag = "library/capable", "latest"
	capable.Official.Capable = []string{"/usr/bin/busybox"}

	// As in Redis 8, this image's entrypoint drops all capabilities with setpriv from util-linux.
	dropping := probe("dropping", Config{})
	dropping.Official.Repository, dropping.Official.Tag = "library/dropping", "latest"
	dropping.Packages = append(dropping.Packages, "util-linux")
	dropping.Official.Config.Entrypoint = []string{"entrypoint"}
	dropping.Official.Programs["/usr/local/bin/entrypoint"] = `#!/bin/sh
SETPRIV="/usr/bin/setpriv --nnp --inh-caps=-all"
exec $SETPRIV --reuid 1000 --regid 1000 --clear-groups --bounding-set=-all probe
`

	// This image adds software that is typical of a home network: Avahi for mDNS, and OpenVPN.
	home := probe("home", Config{})
	home.Official.Repository, home.Official.Tag = "library/home", "latest"
	home.Packages = append(home.Packages, "avahi-daemon", "libnss-mdns", "openvpn")
	home.Without = []string{"dbus", "dbus-*", "bind9-*", "systemd*", "adduser", "perl*", "debconf"}
	home.Users = append(home.Users, User{Name: "avahi", ID: 105, Home: "/run/avahi-daemon"})
	home.Files["/etc/group"] += "avahi:x:105:\n"
	home.Files["/etc/nsswitch.conf"] = "hosts: files mdns4_minimal dns\n"
	home.Files["/etc/avahi/avahi-daemon.conf"] = "[server]\nhost-name=player\nenable-dbus=no\nuse-ipv6=no\n"

	traefik := Recipe{
		Name: "official-traefik", Version: "v3.7", Suite: "trixie", Description: "Traefik like the official image", Packages: []string{"libc-bin"},
		Conda: "traefik=3.7.1", Remove: []string{"usr/lib/*/gconv", "usr/lib/locale"},
		Official: &Official{Repository: "library/traefik", Tag: "v3.7", Busybox: true, Config: Config{
			Entrypoint: []string{"traefik"}, Env: []string{defaultPath}, ExposedPorts: map[string]struct{}{"80/tcp": {}},
		}},
	}
	registry := Recipe{
		Name: "official-registry", Version: "2", Suite: "trixie", Description: "Docker's registry like the official image",
		Packages: []string{"docker-registry"}, Without: []string{"adduser", "perl*", "debconf"},
		Directories: []Directory{{Path: "/var/lib/registry", Mode: 0o755}},
		Files: map[string]string{
			"/etc/docker/registry/config.yml": "version: 0.1\nstorage: {filesystem: {rootdirectory: /var/lib/registry}}\nhttp: {addr: ':5000'}\n",
		},
		Official: &Official{Repository: "library/registry", Tag: "2", Busybox: true, Config: Config{
			Entrypoint: []string{"docker-registry"}, Cmd: []string{"serve", "/etc/docker/registry/config.yml"}, Env: []string{defaultPath},
			ExposedPorts: map[string]struct{}{"5000/tcp": {}}, Volumes: map[string]struct{}{"/var/lib/registry": {}},
		}},
	}

	return []Recipe{
		capable, dropping, home, traefik, registry,
		probe("latest", Config{}),
		probe("declared", Config{
			User: "app", WorkingDir: "/srv", StopSignal: "SIGQUIT", Env: []string{"HOSTNAME=0.0.0.0", "HOME=/declared"},
			Volumes: map[string]struct{}{"/owned": {}}, ExposedPorts: map[string]struct{}{"80/tcp": {}},
		}),
	}
}
