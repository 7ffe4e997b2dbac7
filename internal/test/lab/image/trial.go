//go:build linux

package image

import (
	"path"
	"strings"
)

// This file contains the recipes for the "trial": the acceptance tests that deploy and update real applications (see TESTING.md). Tests can't
// pull from public registries, so most recipes imitate an application's official container image with a package from Debian, conda-forge or npm.

// trialApplications returns the recipes that only the trial uses. If an application's version in a Debian suite can still change, the image is
// tagged with the name of the suite instead of a version.
func trialApplications() []Recipe {
	trixie := php{suite: "trixie", version: "8.4"}
	return []Recipe{
		trixie.wordPressWithFailingMigration("6.8-broken"),
		packagedMiniflux("2.2.6", "trixie"),
		packagedMiniflux("forky", "forky"),
		officialGitea("1.25.4"),
		officialGitea("1.25.5"),
		officialNodeRED("3.1.15"),
		officialNodeRED("4.0.9"),
		officialRadicale("3.1.8", "bookworm"),
		officialRadicale("3.5.3", "trixie"),
		officialRabbitMQ("3.8.9", "bullseye"),
		officialRabbitMQ("3.10.8", "bookworm"),
		officialRabbitMQ("4.0.5", "trixie"),
		officialMosquitto("2.0.11", "bookworm"),
		officialMosquitto("2.0.21", "trixie"),
		packagedTransmission("3.00", "bookworm"),
		packagedTransmission("4.1", "trixie"),
		php{suite: "bookworm", version: "8.2"}.dokuWiki("2022"),
		trixie.dokuWiki("2024"),
	}
}

// wordPressWithFailingMigration returns the recipe for a WordPress with a broken plugin. Like real plugins, it migrates the database at the
// first request, but it drops the table of posts before copying it.
func (p php) wordPressWithFailingMigration(tag string) Recipe {
	recipe := p.wordPress(tag)
	recipe.Files["/usr/share/wordpress/wp-content/mu-plugins/articles.php"] = `<?php
mysqli_report(MYSQLI_REPORT_ERROR | MYSQLI_REPORT_STRICT);
$wpdb->query('drop table if exists wp_posts');
$wpdb->query('create table wp_articles as select * from wp_posts');
`
	return recipe
}

// dokuWiki returns the recipe for a DokuWiki without user accounts. Apache's user owns the data directory.
func (p php) dokuWiki(tag string) Recipe {
	recipe := p.apache("dokuwiki", tag, "ctype", "iconv", "xml")
	recipe.Without = append(recipe.Without, "perl*")
	recipe.Remove = []string{"var/lib/dokuwiki/data/*"}
	for _, folder := range strings.Fields(". attic cache index locks log media media_attic media_meta meta pages tmp") {
		recipe.Directories = append(recipe.Directories, Directory{Path: path.Join("/var/lib/dokuwiki/data", folder), User: 33, Mode: 0o755})
	}
	recipe.Files["/etc/dokuwiki/local.php"] = "<?php\n$conf['updatecheck'] = 0;\n"
	return recipe
}

// packagedTransmission returns the recipe for Debian's Transmission, with the ports and the configuration directory of
// https://github.com/linuxserver/docker-transmission. Peer discovery is turned off.
func packagedTransmission(tag, suite string) Recipe {
	return Recipe{
		Name: "official-transmission", Version: tag, Suite: suite, Description: "Debian's Transmission",
		Packages:    []string{"transmission-daemon", "transmission-cli"},
		Directories: []Directory{{Path: "/config", Mode: 0o755}},
		Official: &Official{
			Repository: "library/transmission", Tag: tag, Busybox: true,
			Config: Config{
				Entrypoint: strings.Fields("transmission-daemon --foreground --config-dir /config --no-dht --no-lpd --no-portmap"),
				Env:        []string{defaultPath}, Volumes: setOf("/config"), ExposedPorts: setOf("9091/tcp 51413/tcp 51413/udp"),
			},
		},
	}
}

// packagedMiniflux returns a variant of officialMiniflux that uses Debian's package, so that nothing has to be compiled.
func packagedMiniflux(tag, suite string) Recipe {
	recipe := officialMiniflux(tag)
	recipe.Module = ""
	recipe.Links = nil
	recipe.Suite = suite
	recipe.Packages = []string{"miniflux", "dbconfig-no-thanks"}
	return recipe
}

// officialGitea imitates https://github.com/go-gitea/gitea/blob/main/Dockerfile.rootless, but doesn't convert environment variables to settings.
func officialGitea(version string) Recipe {
	return Recipe{
		Name: "official-gitea", Version: version, Suite: "trixie", Description: "Gitea like the official rootless image",
		Conda: "gitea=" + version, Packages: []string{"git", "bash", "dumb-init"},
		Users:       []User{{Name: "git", ID: 1000, Home: "/var/lib/gitea/git"}},
		Directories: []Directory{{Path: "/var/lib/gitea", User: 1000, Mode: 0o755}, {Path: "/etc/gitea", User: 1000, Mode: 0o755}},
		Official: &Official{
			Repository: "gitea/gitea", Tag: version + "-rootless", Busybox: true,
			Config: Config{
				Entrypoint: []string{"/usr/bin/dumb-init", "--", "/usr/local/bin/docker-entrypoint.sh"}, User: "1000:1000", WorkingDir: "/var/lib/gitea",
				Env:     []string{defaultPath, "GITEA_WORK_DIR=/var/lib/gitea", "GITEA_CUSTOM=/var/lib/gitea/custom", "HOME=/var/lib/gitea/git"},
				Volumes: setOf("/var/lib/gitea /etc/gitea"), ExposedPorts: setOf("2222/tcp 3000/tcp"),
			},
			Programs: map[string]string{"/usr/local/bin/docker-entrypoint.sh": giteaEntrypoint},
		},
	}
}

// giteaEntrypoint writes a minimal app.ini at the first start, and runs Gitea.
const giteaEntrypoint = `#!/bin/sh
set -e
mkdir -p "$HOME" "$GITEA_CUSTOM"
[ -e /etc/gitea/app.ini ] || printf '[server]\nSTART_SSH_SERVER = true\nSSH_LISTEN_PORT = 2222\n' >/etc/gitea/app.ini
exec gitea --config /etc/gitea/app.ini web
`

// officialNodeRED imitates https://github.com/node-red/node-red-docker.
func officialNodeRED(version string) Recipe {
	const check = "require('http').get('http://127.0.0.1:1880', answer => process.exit(answer.statusCode < 500 ? 0 : 1))\n"
	return Recipe{
		Name: "official-node-red", Version: version, Suite: "trixie", Description: "Node-RED like the official image",
		NPM: "node-red@" + version, Packages: []string{"nodejs"},
		Users:       []User{{Name: "node-red", ID: 1000, Home: "/usr/src/node-red"}},
		Directories: []Directory{{Path: "/data", User: 1000, Mode: 0o775}},
		Files:       map[string]string{"/healthcheck.js": check},
		Official: &Official{
			Repository: "nodered/node-red", Tag: version, Busybox: true,
			Config: Config{
				Entrypoint: []string{"./entrypoint.sh"}, User: "node-red", WorkingDir: "/usr/src/node-red", ExposedPorts: setOf("1880/tcp"),
				Env:         []string{defaultPath, "NODE_PATH=/usr/src/node-red/node_modules:/data/node_modules", "FLOWS=flows.json"},
				Healthcheck: &Healthcheck{Test: []string{"CMD-SHELL", "node /healthcheck.js"}},
			},
			Programs: map[string]string{"/usr/src/node-red/entrypoint.sh": "#!/bin/sh\nexec node node_modules/node-red/red.js --userDir /data $FLOWS\n"},
		},
	}
}

// officialRadicale imitates https://github.com/Kozea/Radicale/blob/master/Dockerfile.
func officialRadicale(tag, suite string) Recipe {
	return Recipe{
		Name: "official-radicale", Version: tag, Suite: suite, Description: "Radicale like the official image",
		Packages: []string{"radicale"}, Remove: []string{"etc/radicale/*", "var/lib/radicale/*"},
		Users:       []User{{Name: "radicale", ID: 1000, Home: "/var/lib/radicale"}},
		Directories: []Directory{{Path: "/var/lib/radicale", User: 1000, Mode: 0o755}},
		Official: &Official{
			Repository: "kozea/radicale", Tag: tag, Busybox: true,
			Config: Config{
				Entrypoint: []string{"radicale"}, Cmd: []string{"--hosts", "0.0.0.0:5232"}, User: "radicale", Env: []string{defaultPath},
				Volumes: setOf("/var/lib/radicale"), ExposedPorts: setOf("5232/tcp"),
			},
		},
	}
}

// officialRabbitMQ imitates the "management" variant of https://github.com/docker-library/rabbitmq.
func officialRabbitMQ(version, suite string) Recipe {
	const home = "/var/lib/rabbitmq"
	return Recipe{
		Name: "official-rabbitmq", Version: version, Suite: suite, Description: "RabbitMQ like the official image",
		Packages: []string{"rabbitmq-server", "gosu", "dash", "libc-bin"}, Without: []string{"*python*"},
		Remove:      []string{"usr/sbin/rabbitmq*"}, // Debian's wrappers change the user, which the official commands don't
		Users:       []User{{Name: "rabbitmq", ID: 999, Home: home}},
		Directories: []Directory{{Path: home, User: 999, Mode: 0o1777}, {Path: "/var/log/rabbitmq", User: 999, Mode: 0o1777}},
		Files: map[string]string{
			"/etc/rabbitmq/enabled_plugins":         "[rabbitmq_management,rabbitmq_prometheus].\n",
			"/etc/rabbitmq/conf.d/10-defaults.conf": "loopback_users.guest = false\nlog.console = true\n",
		},
		Links: map[string]string{"/root/.erlang.cookie": home + "/.erlang.cookie"},
		Official: &Official{
			Repository: "library/rabbitmq", Tag: version + "-management", Busybox: true,
			Config: Config{
				Entrypoint: []string{"docker-entrypoint.sh"}, Cmd: []string{"rabbitmq-server"},
				Env:     []string{defaultPath + ":/usr/lib/rabbitmq/bin", "HOME=" + home, "LANG=C.UTF-8"},
				Volumes: setOf(home), ExposedPorts: setOf("4369/tcp 5671/tcp 5672/tcp 15671/tcp 15672/tcp 15691/tcp 15692/tcp 25672/tcp"),
			},
			Programs: map[string]string{
				"/usr/local/bin/docker-entrypoint.sh": "#!/bin/sh\nset -e\nchown -R rabbitmq " + home + "\nexec gosu rabbitmq \"$@\"\n",
			},
		},
	}
}

// officialMosquitto imitates https://github.com/eclipse-mosquitto/mosquitto/tree/master/docker.
func officialMosquitto(tag, suite string) Recipe {
	const settings = "/mosquitto/config/mosquitto.conf"
	return Recipe{
		Name: "official-mosquitto", Version: tag, Suite: suite, Description: "Mosquitto like the official image",
		Packages:    []string{"mosquitto", "mosquitto-clients"},
		Users:       []User{{Name: "mosquitto", ID: 1883, Home: "/var/empty"}},
		Directories: []Directory{{Path: "/mosquitto/data", User: 1883, Mode: 0o755}, {Path: "/mosquitto/log", User: 1883, Mode: 0o755}},
		Files:       map[string]string{settings: ""},
		Official: &Official{
			Repository: "library/eclipse-mosquitto", Tag: tag, Busybox: true,
			Config: Config{
				Entrypoint: []string{"/docker-entrypoint.sh"}, Cmd: []string{"/usr/sbin/mosquitto", "-c", settings}, Env: []string{defaultPath},
				Volumes: setOf("/mosquitto/data /mosquitto/log"), ExposedPorts: setOf("1883/tcp"),
			},
			Programs: map[string]string{"/docker-entrypoint.sh": "#!/bin/sh\nchown -R mosquitto:mosquitto /mosquitto\nexec \"$@\"\n"},
		},
	}
}

// setOf converts a space-separated list to a set, which is how an OCI image configuration stores ports and volumes.
func setOf(words string) map[string]struct{} {
	set := map[string]struct{}{}
	for word := range strings.FieldsSeq(words) {
		set[word] = struct{}{}
	}
	return set
}
