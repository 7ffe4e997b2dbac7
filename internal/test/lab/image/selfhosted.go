//go:build linux

package image

import "slices"

// selfHosted returns the recipes for the examples in examples/self-hosted, and for similar applications.
func selfHosted() []Recipe {
	recipes := []Recipe{currentPostgres(), immichPostgres(), spilo("bookworm", "15", "3.2-p1"), spilo("trixie", "17", "4.0-p3"), valkey()}
	for _, a := range applications {
		recipes = append(recipes, a.recipe())
	}
	return append(recipes, shop(), orders())
}

// orders stores each POST /rows in its volume. Release 3 accepts them although its first page answers 500, and release 4 crashes after the twentieth.
func orders() Recipe {
	recipe := application{
		repository: "example/orders", tag: "1", next: "2", broken: "5", config: Config{Entrypoint: []string{"/run.sh"}}, volumes: []string{"/data"},
		scripts: map[string]string{"/run.sh": "exec application -port 8080 -data /data -health /health -page"},
		files:   map[string]string{"/usr/share/zoneinfo/UTC": "UTC\n"}, links: map[string]string{"/etc/localtime": "/usr/share/zoneinfo/UTC"}, // as in Debian
	}.recipe()
	recipe.Official.Config.ExposedPorts = map[string]struct{}{"8080/tcp": {}}
	recipe.Official.Releases["3"] = []string{"RELEASE=3", "FAULT=page"}
	recipe.Official.Releases["4"] = []string{"RELEASE=4", "FAULT=crash"}
	return recipe
}

// shop is a web application without volumes, with two patch releases and one that doesn't start. It needs its database to start.
func shop() Recipe {
	recipe := application{
		repository: "example/shop", tag: "1.0.0", next: "1.0.1", broken: "1.0.3", config: Config{Entrypoint: []string{"/run.sh"}},
		scripts: map[string]string{"/run.sh": `
database shop-db shop shop /etc/homelab-ops/secrets/database
exec application -port 8080 -data /tmp -health /health`},
	}.recipe()
	recipe.Official.Releases["1.0.2"] = []string{"RELEASE=1.0.2"}
	return recipe
}

var applications = []application{
	{ // https://github.com/dani-garcia/vaultwarden/tree/main/docker
		repository: "vaultwarden/server", tag: "1.37.5", next: "1.37.6", broken: "1.38.0",
		config: Config{Cmd: []string{"/start.sh"}, Healthcheck: &Healthcheck{[]string{"CMD", "/healthcheck.sh"}}}, volumes: []string{"/data"},
		directories: []Directory{{Path: "/data", Mode: 0o755}},
		scripts: map[string]string{"/healthcheck.sh": "exec wget -q -O - http://localhost/alive", "/start.sh": `
volume /data
case $DOMAIN in https://*) ;; *) fail "DOMAIN needs https://" ;; esac
exec application -port 80 -data /data -health /alive`},
	},
	{ // https://github.com/home-assistant/core/blob/dev/Dockerfile
		repository: "home-assistant/home-assistant", tag: "2026.10.4", next: "2026.11.0", broken: "2026.12.0",
		config:      Config{Entrypoint: []string{"/init"}, WorkingDir: "/config"},
		directories: []Directory{{Path: "/config", Mode: 0o755}},
		scripts:     map[string]string{"/init": s6Overlay("application -port 8123 -data /config -health /manifest.json")},
	},
	{ // https://github.com/linuxserver/docker-baseimage-alpine
		repository: "linuxserver/heimdall", tag: "2.7.4", next: "2.7.5", broken: "2.8.0",
		config: Config{Entrypoint: []string{"/init"}}, volumes: []string{"/config"},
		directories: []Directory{{Path: "/config", Mode: 0o755}},
		scripts:     map[string]string{"/init": s6Overlay("application -port 80 -data /config -health /health -page")},
	},
	{ // https://github.com/docker-library/mongo
		repository: "library/mongo", tag: "8.0.14", next: "8.0.15", broken: "8.2.0",
		config: Config{Entrypoint: []string{"docker-entrypoint.sh"}, Cmd: []string{"mongod"}}, volumes: []string{"/data/db", "/data/configdb"},
		directories: []Directory{{Path: "/data/db", User: 999, Mode: 0o755}, {Path: "/data/configdb", User: 999, Mode: 0o755}},
		files:       map[string]string{utc: "UTC\n"}, links: map[string]string{"/etc/localtime": utc},
		scripts: map[string]string{"/usr/local/bin/docker-entrypoint.sh": "exec application -port 27017 -data /data/db -health /health"},
	},
	{ // https://github.com/jellyfin/jellyfin-packaging/blob/master/docker/Dockerfile
		repository: "jellyfin/jellyfin", tag: "10.11.11", next: "10.11.12", broken: "10.12.0",
		config: Config{Entrypoint: []string{"/jellyfin/jellyfin"}}, volumes: []string{"/config", "/cache"},
		directories: []Directory{{Path: "/config", Mode: 0o777}, {Path: "/cache", Mode: 0o777}},
		scripts: map[string]string{"/usr/bin/curl": curlScript, "/jellyfin/jellyfin": `
volume /config
volume /cache
exec application -port 8096 -data /config -health /health -healthy Healthy -unhealthy Degraded`},
	},
	{ // https://github.com/immich-app/immich/blob/main/server/Dockerfile
		repository: "immich-app/immich-server", tag: "v2.7.5", next: "v2.7.6", broken: "v2.8.0",
		config: Config{
			Entrypoint: []string{"/bin/sh", "-c"}, Cmd: []string{"exec start.sh"},
			Healthcheck: shellCheck("wget -q -O - http://localhost:2283/api/server/ping"),
		},
		volumes: []string{"/data"},
		scripts: map[string]string{"/usr/local/bin/start.sh": `
volume /data
echo "${DB_PASSWORD:-}" >/tmp/password
database "${DB_HOSTNAME:-database}" "${DB_DATABASE_NAME:-immich}" "${DB_USERNAME:-postgres}" "${DB_PASSWORD_FILE:-/tmp/password}"
reach "${REDIS_HOSTNAME:-redis}" 6379
exec application -port 2283 -data /data -health /api/server/ping`},
	},
	{ // https://github.com/immich-app/immich/blob/main/machine-learning/Dockerfile
		repository: "immich-app/immich-machine-learning", tag: "v2.7.5", next: "v2.7.6", broken: "v2.8.0",
		config: Config{Cmd: []string{"python", "-m", "immich_ml"}, Healthcheck: shellCheck("wget -q -O - http://localhost:3003/ping")},
		scripts: map[string]string{"/usr/local/bin/python": `
volume /cache
exec application -port 3003 -data /cache -health /ping`},
	},
	{ // https://github.com/grafana/grafana/blob/main/packaging/docker/run.sh
		repository: "grafana/grafana", tag: "12.4.15", next: "12.4.16", broken: "12.5.0",
		config: Config{Entrypoint: []string{"/run.sh"}, User: "472"}, user: User{Name: "grafana", ID: 472, Home: "/usr/share/grafana"},
		directories: []Directory{{Path: "/var/lib/grafana", User: 472, Mode: 0o777}, {Path: "/etc/grafana/provisioning/datasources", User: 472, Mode: 0o777}},
		scripts: map[string]string{"/run.sh": `
volume /var/lib/grafana
secret "$GF_SECURITY_ADMIN_PASSWORD__FILE"
[ "${GF_DATABASE_TYPE:-}" != postgres ] || database "$GF_DATABASE_HOST" "$GF_DATABASE_NAME" "$GF_DATABASE_USER" "$GF_DATABASE_PASSWORD__FILE"
exec application -port 3000 -data /var/lib/grafana -health /api/health`},
	},
	{ // https://github.com/nextcloud/docker/blob/master/docker-entrypoint.sh
		repository: "library/nextcloud", tag: "33.0.5-apache", next: "33.0.6-apache", broken: "34.0.0-apache",
		config: Config{Entrypoint: []string{"/entrypoint.sh"}, Cmd: []string{"apache2-foreground"}, WorkingDir: "/var/www/html", StopSignal: "SIGWINCH"},
		user:   User{Name: "www-data", ID: 33, Home: "/var/www"}, volumes: []string{"/var/www/html"},
		directories: []Directory{{Path: "/var/www/html", User: 33, Mode: 0o777}, {Path: "/var/spool/cron/crontabs", Mode: 0o755}},
		scripts: map[string]string{"/usr/bin/curl": curlScript, "/cron.sh": "exec /usr/bin/crond -f -L /dev/stdout", "/entrypoint.sh": `
[ "$1" = apache2-foreground ] || fail "Nextcloud is only installed if the command is a web server"
: "$NEXTCLOUD_ADMIN_USER" "$NEXTCLOUD_TRUSTED_DOMAINS"
echo "Apache opens its log by this path" >/dev/stderr
volume /var/www/html
su -s /bin/sh www-data -c "touch /var/www/html/version.php"
[ -n "${NEXTCLOUD_ADMIN_PASSWORD:-}" ] || secret "$NEXTCLOUD_ADMIN_PASSWORD_FILE"
echo "${POSTGRES_PASSWORD:-}" >/tmp/password
database "$POSTGRES_HOST" "$POSTGRES_DB" "$POSTGRES_USER" "${POSTGRES_PASSWORD_FILE:-/tmp/password}"
exec application -port 80 -data /var/www/html -health /status.php \
	-healthy '{"installed":true,"maintenance":false,"needsDbUpgrade":false}' \
	-unhealthy '{"installed":true,"maintenance":true,"needsDbUpgrade":true}'`},
	},
	{ // https://codeberg.org/forgejo/forgejo/src/branch/forgejo/Dockerfile
		repository: "forgejo/forgejo", tag: "15.0.10", next: "15.0.11", broken: "16.0.0",
		config: Config{Entrypoint: []string{"/usr/bin/entrypoint"}}, user: User{Name: "git", ID: 1000, Home: "/data/git"}, volumes: []string{"/data"},
		scripts: map[string]string{"/usr/bin/entrypoint": `
volume /data
secret "$FORGEJO__security__SECRET_KEY__FILE"
: "$FORGEJO__server__ROOT_URL" "$FORGEJO__security__INSTALL_LOCK"
mkdir -p /data/gitea
chown git /data/gitea
nc -ll -p 22 -e echo SSH-2.0 &
exec su -p -s /bin/sh git -c "exec /usr/local/bin/application -port 3000 -data /data/gitea -health /api/healthz"`},
	},
	{ // https://github.com/pi-hole/docker-pi-hole/tree/master/src
		repository: "pihole/pihole", tag: "2026.09.0", next: "2026.11.0", broken: "2026.12.0",
		config:      Config{Entrypoint: []string{"start.sh"}, Healthcheck: shellCheck("dig +short +norecurse +retry=0 @127.0.0.1 pi.hole || exit 1")},
		directories: []Directory{{Path: "/etc/pihole", Mode: 0o755}},
		scripts: map[string]string{"/usr/bin/dig": `shift $(($# - 2)); exec nslookup -type=a "$2" "${1#@}"`, "/usr/bin/start.sh": `
volume /etc/pihole
: "${FTLCONF_webserver_api_password:?}"
grep -q nameserver /etc/resolv.conf && ip route | grep -q default || fail "can't download the block lists"
exec application -port 80 -data /etc/pihole -health /admin -dns`},
	},
}

func shellCheck(script string) *Healthcheck { return &Healthcheck{[]string{"CMD-SHELL", script}} }

// currentPostgres returns a recipe with three PostgreSQL releases: the release in the examples, a later release, and a release
// that doesn't start.
func currentPostgres() Recipe {
	recipe := officialPostgres("17.10")
	recipe.Official.Releases = map[string][]string{"17.11": {"PG_VERSION=17.11"}, "17.12": {defaultPath}}
	return recipe
}

// immichPostgres is like https://github.com/immich-app/base-images/tree/main/postgres, without the vector extensions.
func immichPostgres() Recipe {
	const entrypoint, config = "/usr/local/bin/immich-docker-entrypoint.sh", "/etc/postgresql/postgresql.conf"
	recipe := officialPostgres("17.10")
	recipe.Name, recipe.Description = "immich-postgres", "PostgreSQL like the image immich-app/postgres"
	recipe.Files = map[string]string{"/etc/postgresql/pg_hba.conf": "local all all trust\nhost all all all scram-sha-256\n"}
	official := recipe.Official
	official.Repository, official.Tag = "immich-app/postgres", "17-vectorchord0.5.3"
	official.Config.Entrypoint, official.Config.Cmd = []string{entrypoint}, []string{"postgres", "-c", "config_file=" + config}
	official.Programs[entrypoint] = `#!/bin/sh
printf '%s\n' "listen_addresses = '*'" "hba_file = '/etc/postgresql/pg_hba.conf'" >` + config + `
exec docker-entrypoint.sh "$@"
`
	return recipe
}

// spilo is like https://github.com/zalando/spilo, without its own start scripts. In the release 4.0-p5, Patroni doesn't start.
func spilo(suite, major, tag string) Recipe {
	recipe := postgres(suite, major)
	recipe.Name, recipe.Version, recipe.Description = "spilo", tag, "PostgreSQL with Patroni like the image zalando/spilo-"+major
	recipe.Packages = slices.Concat(recipe.Packages, debianBase, []string{"runit"})
	recipe.Users = []User{{Name: "postgres", ID: 101, Home: "/home/postgres"}}
	recipe.Directories = []Directory{{Path: "/home/postgres", User: 101, Mode: 0o775}}
	recipe.Service, recipe.StopSignal = "", ""
	recipe.Remove = append(recipe.Remove, "etc/service", "var/tmp")
	recipe.Links = map[string]string{
		localeArchive: "/run/locale-archive", "/run/locale-archive": localeArchive + ".22", "/var/tmp": "/run/tmp", "/etc/service": "/run/service",
	}
	recipe.Official = &Official{
		Repository: "zalando/spilo-" + major, Tag: recipe.Version, Busybox: true,
		Config: Config{
			Cmd: []string{"/bin/sh", "/launch.sh", "init"}, WorkingDir: "/home/postgres",
			Env: []string{defaultPath + ":/usr/lib/postgresql/" + major + "/bin", "PGDATA=/home/postgres/pgdata/pgroot/data", "LC_ALL=en_US.utf-8"},
		},
		Releases: map[string][]string{"4.0-p4": {"RELEASE=4.0-p4"}, "4.0-p5": {"PYTHONHOME=/missing"}},
	}
	return recipe.withLocale(localeArchive + ".22")
}

// valkey is like https://github.com/valkey-io/valkey-container, in which protected mode is off.
func valkey() Recipe {
	return Recipe{
		Name: "official-valkey", Version: "8.1", Suite: "trixie", Description: "Valkey like the official image",
		Packages: []string{"valkey-server"}, Users: []User{{Name: "valkey", ID: 999, Home: "/data"}},
		Directories: []Directory{{Path: "/data", User: 999, Mode: 0o755}},
		Official: &Official{
			Repository: "valkey/valkey", Tag: "8.1", Busybox: true,
			Config: Config{
				Entrypoint: []string{"docker-entrypoint.sh"}, Cmd: []string{"valkey-server"}, WorkingDir: "/data", Env: []string{defaultPath},
				Volumes: map[string]struct{}{"/data": {}},
			},
			Programs: map[string]string{"/usr/local/bin/docker-entrypoint.sh": "#!/bin/sh\nexec su -s /bin/sh valkey -c \"exec $* --protected-mode no\"\n"},
		},
	}
}
