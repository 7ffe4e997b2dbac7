//go:build linux

package image

import (
	"fmt"
	"slices"
)

// Officials returns the recipes of images that are laid out like official container images: the same paths, user,
// entrypoint, environment, volumes and stop signal. Most contain the software from Debian's packages.
func Officials() []Recipe {
	return append(slices.Concat(selfHosted(), probeImages(), phpApplications(), backupImages(), monitorImages(), trialApplications()),
		reporterImage("1.0", "SIGQUIT"),
		reporterImage("1.1", ""),
		officialBusybox("library", ""),
		officialService(),
		officialGuestbook(),
		officialElsewhere(),
		officialBusybox("s390x", "s390x"),
		officialNginx("1.28.0", ""),
		officialNginx("1.28.1", ""),
		officialNginx("1.28.2", "echo \"10-check.sh: no licence found\" >&2\nexit 3\n"), // a release that doesn't start
		officialWhoami("v1.10.3", "good"),
		officialWhoami("v1.10.4", "good"),
		officialWhoami("v1.11.0", "bad"),
		officialHAProxy("3.0.11"),
		officialHAProxy("3.0.12"),
		officialHAProxy("3.0.13", "usr/lib/*/libcrypt.so*"), // doesn't start without this library
		officialCaddy("2.10", ""),
		officialCaddy("2.10.2", ""),
		officialCaddy("2.11", "#!/bin/sh\necho \"caddy: this release needs a newer kernel\" >&2\nexit 1\n"), // doesn't start
		currentCaddy(),
		officialPebble(),
		officialPrometheus("v3.5.0"),
		officialPrometheus("v3.5.1"),
		officialPrometheus("v3.6.0").failing("/bin/prometheus", "opening storage failed: unsupported format"),
		officialPostgres("15.14"),
		officialPostgresOn("bookworm"),
		officialPostgresOn("trixie"),
		officialPostgresOn("alpine"),
		officialPostgres("18.0"),
		officialPostgres("18.1"),
		officialPgvector("17.6"),
		officialPgvector("18.1"),
		officialPostgres("17.5"),
		officialPostgres("17.6"),
		officialPostgres("17.7").failing("/usr/local/bin/docker-entrypoint.sh", "database files are incompatible with server"),
		currentEtcd("v3.7.5"),
		currentEtcd("v3.7.6"),
		officialEtcd("v3.5.16", "/usr/bin/etcd"),
		officialEtcd("v3.5.17", "/usr/bin/etcd"),
		officialEtcd("v3.5.18", "/usr/bin/etcdctl"), // doesn't start, because it isn't etcd
		officialMariaDB("10.11.18", "bookworm"),
		officialMariaDB("10.11.19", "bookworm-security"),
		officialMariaDB("10.11.20", "bookworm").failing("/usr/sbin/mariadbd", "unsupported processor"),
		officialVaultwarden("1.34.3", "good"),
		officialVaultwarden("1.35.0", "good"),
		officialVaultwarden("1.36.0", "corrupt"), // damages its database
		officialGrafana("12.1.0"),
		officialGrafana("12.1.1"),
		officialMiniflux("2.3.5"),
		officialMiniflux("2.3.6"),
		officialAlloy("v1.10.0"),
		officialAlloy("v1.10.1"),
		officialAlloy("v1.11.0").failing("/usr/local/bin/alloy", "could not perform the initial load successfully"),
	)
}

// debianBase are packages that every image based on Debian contains.
var debianBase = []string{"bash", "dash", "coreutils", "grep", "sed", "findutils", "libc-bin"}

// utc is the target of the link /etc/localtime in images based on Debian or Ubuntu.
const utc = "/usr/share/zoneinfo/Etc/UTC"

// officialBusybox is like https://github.com/docker-library/busybox. Its default command ends at once.
func officialBusybox(owner, architecture string) Recipe {
	return Recipe{
		Name: "official-busybox", Version: "1.37-" + owner, Description: "busybox like the official image",
		Official: &Official{
			Repository: owner + "/busybox", Tag: "1.37", Busybox: true, Architecture: architecture,
			Config: Config{Cmd: []string{"sh"}, Env: []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}},
		},
	}
}

// officialWhoami imitates https://github.com/traefik/whoami. The image contains only the lab's web server, and no shell. The server runs
// as a numeric user, as many images do. It always listens on port 8080, the port that the examples in the documentation
// set with WHOAMI_PORT_NUMBER.
func officialWhoami(tag, behaviour string) Recipe {
	return Recipe{
		Name: "official-whoami", Version: tag, Description: "A web server like the image traefik/whoami", Webserver: true,
		Links: map[string]string{"/whoami": "usr/local/bin/webserver"},
		Official: &Official{
			Repository: "traefik/whoami", Tag: tag,
			Config: Config{
				Entrypoint: []string{"/whoami"}, Cmd: []string{"-listen=:8080", "-version=" + tag, "-behaviour=" + behaviour}, User: "1000:1000",
				ExposedPorts: map[string]struct{}{"80/tcp": {}},
			},
		},
	}
}

// officialNginx is like https://github.com/nginxinc/docker-nginx. check is a script that runs before nginx starts.
func officialNginx(tag, check string) Recipe {
	recipe := Recipe{
		Name: "official-nginx", Version: tag, Suite: "trixie", Description: "nginx like the official image",
		Packages: append([]string{"nginx", "curl", "gettext-base"}, debianBase...),
		Remove:   []string{"etc/nginx/sites-*", "etc/nginx/snippets", "etc/nginx/modules-*", "var/www", "etc/init.d", "usr/lib/systemd"},
		Users:    []User{{Name: "nginx", ID: 101, Home: "/nonexistent"}},
		Directories: []Directory{
			{Path: "/var/cache/nginx", Mode: 0o755}, {Path: "/var/lib/nginx", Mode: 0o755}, {Path: "/docker-entrypoint.d", Mode: 0o755},
		},
		Links: map[string]string{"/var/log/nginx/access.log": "/dev/stdout", "/var/log/nginx/error.log": "/dev/stderr"},
		Files: map[string]string{
			"/etc/nginx/nginx.conf": "user nginx;\nworker_processes auto;\nerror_log /var/log/nginx/error.log notice;\npid /run/nginx.pid;\n" +
				"events {\n    worker_connections 1024;\n}\nhttp {\n    include /etc/nginx/mime.types;\n    default_type application/octet-stream;\n" +
				"    access_log /var/log/nginx/access.log;\n    sendfile on;\n    keepalive_timeout 65;\n    include /etc/nginx/conf.d/*.conf;\n}\n",
			"/etc/nginx/conf.d/default.conf": "server {\n    listen 80;\n    server_name localhost;\n    location / {\n" +
				"        root /usr/share/nginx/html;\n        index index.html index.htm;\n    }\n}\n",
			"/usr/share/nginx/html/index.html": "Welcome to nginx " + tag + "\n",
		},
		Official: &Official{
			Repository: "library/nginx", Tag: tag,
			Config: Config{
				Entrypoint: []string{"/docker-entrypoint.sh"}, Cmd: []string{"nginx", "-g", "daemon off;"}, StopSignal: "SIGQUIT",
				Env:          []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "NGINX_VERSION=" + tag},
				ExposedPorts: map[string]struct{}{"80/tcp": {}},
			},
			Programs: map[string]string{"/docker-entrypoint.sh": "#!/bin/sh\nset -e\n" +
				"for part in /docker-entrypoint.d/*.sh; do\n\t[ ! -x \"$part\" ] || \"$part\"\ndone\n" +
				"echo \"$0: configuration complete; ready for start up\"\nexec \"$@\"\n"},
		},
	}
	if check != "" {
		recipe.Official.Programs["/docker-entrypoint.d/10-check.sh"] = "#!/bin/sh\n" + check
	}
	return recipe
}

// officialHAProxy is like https://github.com/docker-library/haproxy. It has no configuration. remove lists files that a
// broken release lacks.
func officialHAProxy(tag string, remove ...string) Recipe {
	return Recipe{
		Name: "official-haproxy", Version: tag, Suite: "trixie", Description: "HAProxy like the official image",
		Packages:    append([]string{"haproxy", "ca-certificates"}, debianBase...),
		Remove:      append([]string{"etc/haproxy", "etc/init.d", "usr/lib/systemd"}, remove...),
		Users:       []User{{Name: "haproxy", ID: 99, Home: "/var/lib/haproxy"}},
		Directories: []Directory{{Path: "/var/lib/haproxy", User: 99, Mode: 0o755}, {Path: "/usr/local/etc/haproxy", Mode: 0o755}},
		Links:       map[string]string{"/usr/local/sbin/haproxy": "/usr/sbin/haproxy"},
		Official: &Official{
			Repository: "library/haproxy", Tag: tag,
			Config: Config{
				Entrypoint: []string{"docker-entrypoint.sh"}, Cmd: []string{"haproxy", "-f", "/usr/local/etc/haproxy/haproxy.cfg"},
				User: "haproxy", WorkingDir: "/var/lib/haproxy", StopSignal: "SIGUSR1",
				Env: []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HAPROXY_VERSION=" + tag},
			},
			Programs: map[string]string{"/usr/local/bin/docker-entrypoint.sh": "#!/bin/sh\n" +
				"case $1 in\n-*) ;;\nhaproxy) shift ;;\n*) exec \"$@\" ;;\nesac\nexec haproxy -W -db \"$@\"\n"},
		},
	}
}

// officialCaddy is like https://github.com/caddyserver/caddy-docker, which is based on Alpine. program is a
// script that replaces Caddy in a broken release, or empty.
func officialCaddy(tag, program string) Recipe {
	recipe := Recipe{
		Name: "official-caddy", Version: tag, Suite: "trixie", Description: "Caddy like the official image",
		Packages: []string{"caddy", "ca-certificates"}, Without: withoutNSS, Remove: []string{"usr/lib/systemd"},
		Directories: []Directory{{Path: "/config/caddy", Mode: 0o755}, {Path: "/data/caddy", Mode: 0o755}, {Path: "/srv", Mode: 0o755}},
		Official: &Official{
			Repository: "library/caddy", Tag: tag, Busybox: true,
			Config: Config{
				Cmd: []string{"caddy", "run", "--config", "/etc/caddy/Caddyfile", "--adapter", "caddyfile"}, WorkingDir: "/srv",
				Env: []string{
					"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "CADDY_VERSION=v" + tag, "XDG_CONFIG_HOME=/config", "XDG_DATA_HOME=/data",
				},
				ExposedPorts: map[string]struct{}{"80/tcp": {}, "443/tcp": {}, "443/udp": {}, "2019/tcp": {}},
			},
		},
	}
	if program != "" {
		recipe.Official.Programs = map[string]string{"/usr/bin/caddy": program}
	}
	return recipe
}

// failing replaces a program with a script that prints an error and exits.
func (r Recipe) failing(program, message string) Recipe {
	if r.Official.Programs == nil {
		r.Official.Programs = map[string]string{}
	}
	r.Official.Programs[program] = fmt.Sprintf("#!/bin/sh\necho 'Error: %s' >&2\nexit 1\n", message)
	return r
}

// officialPrometheus is like https://github.com/prometheus/prometheus/blob/main/Dockerfile.
func officialPrometheus(tag string) Recipe {
	const path = "/etc/prometheus/prometheus.yml"
	return Recipe{
		Name: "official-prometheus", Version: tag, Suite: "trixie", Description: "Prometheus like the official image",
		Packages: []string{"prometheus"}, Remove: []string{"etc/default", "etc/init.d", "usr/lib/systemd"},
		Directories: []Directory{{Path: "/prometheus", User: 65534, Mode: 0o775}, {Path: "/etc/prometheus", User: 65534, Mode: 0o755}},
		Files:       map[string]string{path: "scrape_configs:\n  - job_name: prometheus\n    static_configs:\n      - targets: [\"localhost:9090\"]\n"},
		Official: &Official{
			Repository: "prom/prometheus", Tag: tag, Busybox: true,
			Config: Config{
				Entrypoint: []string{"/bin/prometheus"}, Cmd: []string{"--config.file=" + path, "--storage.tsdb.path=/prometheus"},
				User: "nobody", WorkingDir: "/prometheus", Env: []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"},
				Volumes: map[string]struct{}{"/prometheus": {}}, ExposedPorts: map[string]struct{}{"9090/tcp": {}},
			},
		},
	}
}

// officialPostgres is like https://github.com/docker-library/postgres.
func officialPostgres(tag string) Recipe {
	major := tag[:2]
	volume, data := "/var/lib/postgresql/data", "/var/lib/postgresql/data"
	if major >= "18" {
		volume, data = "/var/lib/postgresql", "/var/lib/postgresql/"+major+"/docker"
	}
	recipe := postgres(map[string]string{"15": "bookworm", "17": "trixie", "18": "forky"}[major], major)
	recipe.Name, recipe.Version, recipe.Description = "official-postgres", tag, "PostgreSQL like the official image"
	recipe.Packages = append([]string{"postgresql-" + major, "gosu", "libpam0g", "libaudit1"}, debianBase...)
	recipe.Users = []User{{Name: "postgres", ID: 999, Home: "/var/lib/postgresql"}}
	recipe.Directories = []Directory{
		{Path: "/var/lib/postgresql", User: 999, Mode: 0o1777}, {Path: volume, User: 999, Mode: 0o1777},
		{Path: "/run/postgresql", User: 999, Mode: 0o3777}, {Path: "/docker-entrypoint-initdb.d", Mode: 0o755},
	}
	recipe.Links = map[string]string{"/etc/localtime": utc}
	recipe.Service = ""
	recipe.StopSignal = ""
	if tag == "18.0" { // images until October 2025
		recipe.Links["/var/lib/postgresql/data"] = "."
	}
	recipe.Official = &Official{
		Repository: "library/postgres", Tag: tag,
		Config: Config{
			Entrypoint: []string{"docker-entrypoint.sh"}, Cmd: []string{"postgres"}, StopSignal: "SIGINT",
			Env: []string{
				"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/lib/postgresql/" + major + "/bin", "LANG=en_US.utf8",
				"PG_MAJOR=" + major, "PG_VERSION=" + tag, "PGDATA=" + data,
			},
			Volumes: map[string]struct{}{volume: {}}, ExposedPorts: map[string]struct{}{"5432/tcp": {}},
		},
		Programs: map[string]string{"/usr/local/bin/docker-entrypoint.sh": postgresEntrypoint},
	}
	return recipe.withLocale(localeArchive)
}

// officialPostgresOn is PostgreSQL 15 on the C library of a Debian release, which its PG_VERSION names as the official image does. The release
// "alpine" imitates Alpine, whose C library sorts en_US.utf8 by bytes.
func officialPostgresOn(release string) Recipe {
	recipe := officialPostgres("15.14")
	recipe.Version, recipe.Official.Tag = "15.14-"+release, "15.14-"+release
	suffix := map[string]string{"bookworm": "-1.pgdg12+1", "trixie": "-1.pgdg13+1"}[release]
	recipe.Official.Config.Env[slices.Index(recipe.Official.Config.Env, "PG_VERSION=15.14")] += suffix
	switch release {
	case "trixie":
		recipe.Newer = map[string]string{"libc6": release, "libc-bin": release, "locales": release}
	case "alpine":
		recipe.LocaleArchive, recipe.Links["/usr/lib/locale/en_US.utf8"] = "/usr/lib/locale/unused", "C.utf8"
	}
	return recipe
}

// officialPgvector is like https://github.com/pgvector/pgvector/blob/master/Dockerfile.
func officialPgvector(tag string) Recipe {
	recipe := officialPostgres(tag)
	recipe.Name = "official-pgvector"
	recipe.Packages = append(recipe.Packages, "postgresql-"+tag[:2]+"-pgvector")
	recipe.Official.Repository, recipe.Official.Tag = "pgvector/pgvector", "pg"+tag[:2]
	return recipe
}

// postgresEntrypoint creates the database as the official entrypoint does: as the user postgres, and with a temporary
// server that has the same arguments and no TCP port.
const postgresEntrypoint = `#!/bin/bash
set -e
case $1 in -*) set -- postgres "$@" ;; postgres) ;; *) exec "$@" ;; esac
if [ -n "$POSTGRES_PASSWORD_FILE" ]; then
	POSTGRES_PASSWORD=$(<"$POSTGRES_PASSWORD_FILE")
	export POSTGRES_PASSWORD
	unset POSTGRES_PASSWORD_FILE
fi
if [ "$(id -u)" = 0 ]; then
	mkdir -p "$PGDATA"
	chmod 700 "$PGDATA"
	find "$PGDATA" ! -user postgres -exec chown postgres {} +
	exec gosu postgres "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
	if [ -z "$POSTGRES_PASSWORD" ]; then
		echo "Error: no superuser password" >&2
		exit 1
	fi
	: "${POSTGRES_USER:=postgres}" "${POSTGRES_DB:=$POSTGRES_USER}"
	initdb --username="$POSTGRES_USER" --pwfile=<(printf '%s\n' "$POSTGRES_PASSWORD")
	echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
	echo "host all all all $(postgres -C password_encryption "${@:2}")" >>"$PGDATA/pg_hba.conf"
	pg_ctl -w -o "${*:2} -c listen_addresses= -p 5432" start
	psql -v ON_ERROR_STOP=1 --no-password -U "$POSTGRES_USER" -d postgres -c 'select version()'
	[ "$POSTGRES_DB" = postgres ] || createdb --no-password -U "$POSTGRES_USER" "$POSTGRES_DB"
	pg_ctl -m fast -w stop
fi
unset POSTGRES_PASSWORD
exec "$@"
`

// officialEtcd is like https://github.com/etcd-io/etcd/blob/release-3.5/Dockerfile: it has no shell. program is the file that
// /usr/local/bin/etcd links to.
func officialEtcd(tag, program string) Recipe {
	return Recipe{
		Name: "official-etcd", Version: tag, Suite: "trixie", Description: "etcd like the official image",
		Packages: []string{"etcd-server", "etcd-client"}, Without: []string{"adduser", "passwd", "init-system-helpers"},
		Links: map[string]string{"/usr/local/bin/etcd": program, "/usr/local/bin/etcdctl": "/usr/bin/etcdctl"},
		Official: &Official{
			Repository: "coreos/etcd", Tag: tag,
			Config: Config{
				Cmd: []string{"/usr/local/bin/etcd"}, WorkingDir: "/var/lib/etcd/", Env: []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"},
				ExposedPorts: map[string]struct{}{"2379/tcp": {}, "2380/tcp": {}},
			},
		},
	}
}

// officialAlloy is like https://github.com/grafana/alloy/blob/main/Dockerfile, but contains the lab's substitute for
// Alloy, see alloyStandin.
func officialAlloy(tag string) Recipe {
	return Recipe{
		Name: "official-alloy", Version: tag, Suite: "trixie", Description: "Substitute for Grafana Alloy like the official image",
		Packages: debianBase, Standin: "alloy", Users: []User{{Name: "alloy", ID: 473, Home: "/home/alloy"}},
		Directories: []Directory{{Path: "/var/lib/alloy/data", User: 473, Mode: 0o770}},
		Files:       map[string]string{"/etc/alloy/config.alloy": "logging {\n  level = \"info\"\n}\n"},
		Links:       map[string]string{"/bin/alloy": "/usr/local/bin/alloy"},
		Official: &Official{
			Repository: "grafana/alloy", Tag: tag,
			Config: Config{
				Entrypoint: []string{"/bin/alloy"}, Cmd: []string{"run", "/etc/alloy/config.alloy", "--storage.path=/var/lib/alloy/data"},
				Env: []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "ALLOY_DEPLOY_MODE=docker"},
			},
		},
	}
}
