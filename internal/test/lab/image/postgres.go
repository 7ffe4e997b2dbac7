//go:build linux

package image

// postgres returns the recipe for Debian's PostgreSQL with Patroni. Both run as the user postgres and start when
// /etc/patroni/patroni.yml exists. Patroni reads all files in /etc/patroni.
func postgres(suite, major string) Recipe {
	programs := "/usr/lib/postgresql/" + major + "/bin"
	recipe := Recipe{
		Name: "postgres", Suite: suite, Packages: []string{"postgresql-" + major, "patroni", "python3-etcd", "libc-bin", "libpam0g", "libaudit1"},
		Description: "PostgreSQL with Patroni, of Debian " + suite,
		// Omit the JIT compiler, which would double the image's size, and Debian's Perl wrappers.
		Without: []string{
			"libllvm*", "libz3-4", "locales", "libc-l10n", "postgresql-common*", "postgresql-client-common", "ssl-cert", "openssl",
			"usrmerge", "*-perl", "procps",
		},
		Remove: []string{
			"usr/lib/postgresql/*/lib/llvmjit*", "usr/lib/postgresql/*/lib/bitcode", "etc/patroni/*", // examples, which Patroni would read
		},
		Users: []User{{Name: "postgres", ID: 105, Home: "/var/lib/postgresql"}},
		Directories: []Directory{
			{Path: "/var/lib/postgresql", User: 105, Mode: 0o755}, {Path: "/var/lib/postgresql/data", User: 105, Mode: 0o700},
			{Path: "/etc/patroni", Mode: 0o755},
		},
		Links:      map[string]string{"/usr/lib/postgresql/bin": major + "/bin"},
		Service:    postgresService,
		StopSignal: "TERM",
	}
	for _, program := range []string{"psql", "pg_isready", "pg_controldata", "pg_ctl", "pg_dump"} {
		recipe.Links["/usr/bin/"+program] = programs + "/" + program
	}
	if major == "15" { // Debian 12 has Patroni 3.0.2, with which the provider creates no cluster
		recipe.Newer = map[string]string{"patroni": "trixie"}
	}
	return recipe
}

// postgresWithOldPatroni returns the recipe for PostgreSQL with Debian 12's own Patroni, which earlier releases have deployed.
func postgresWithOldPatroni() Recipe {
	recipe := postgres("bookworm", "15")
	recipe.Name = "postgres-old-patroni"
	recipe.Newer = nil
	return recipe
}

// postgresService changes the owner of the data directory, because a new volume belongs to root. It mounts /dev/shm,
// because Patroni needs Python's semaphores for switchovers and failovers. When Patroni is stopped, it first stops
// PostgreSQL and releases the leader lock.
const postgresService = `#!/bin/sh
until [ -s /etc/patroni/patroni.yml ]; do usleep 100000; done
if ! grep -q " /dev/shm " /proc/mounts; then # only once after each boot: PostgreSQL keeps running if Patroni is killed
	mkdir -p /dev/shm
	mount -t tmpfs -o mode=1777,nosuid,nodev tmpfs /dev/shm
	rm -rf /run/postgresql # lock files from before the reboot
fi
mkdir -p /run/postgresql
chown postgres:postgres /run/postgresql /var/lib/postgresql /var/lib/postgresql/data
chmod 700 /var/lib/postgresql/data
cd /var/lib/postgresql
exec su -s /bin/sh postgres -c 'exec patroni /etc/patroni' >>/var/log/patroni.log 2>&1
`
