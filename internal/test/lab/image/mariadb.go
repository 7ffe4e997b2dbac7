//go:build linux

package image

// singleMariaDB returns the recipe for a standalone MariaDB server. Unlike officialMariaDB, on which it is based, it has an entrypoint and
// doesn't contain Galera.
func singleMariaDB() Recipe {
	recipe := officialMariaDB("10.11", "bookworm")
	recipe.Packages = []string{"mariadb-server"}
	recipe.Without = append(recipe.Without, "galera-4", "mariadb-client", "rsync", "socat")
	recipe.Links = nil
	recipe.Files = map[string]string{"/etc/mysql/my.cnf": "[mariadbd]\nuser=mysql\ndatadir=/var/lib/mysql\nskip-name-resolve\ninnodb-log-file-size=8M\n"}
	recipe.Official.Busybox = true
	recipe.Official.Config.Entrypoint = []string{"docker-entrypoint.sh"}
	recipe.Official.Programs = map[string]string{"/usr/local/bin/docker-entrypoint.sh": mariaDBEntrypoint}
	return recipe
}

// mariaDBEntrypoint creates a database and its user at the first start. It reads the same environment variables as the official image.
const mariaDBEntrypoint = `#!/bin/sh
set -eu
if [ "$1" = mariadbd ] && [ ! -d /var/lib/mysql/mysql ]; then
	mariadb-install-db --user=mysql --skip-test-db --skip-name-resolve
	mariadbd --bootstrap <<-END
	flush privileges;
	create database $MARIADB_DATABASE;
	grant all on $MARIADB_DATABASE.* to '$MARIADB_USER'@'%' identified by '$MARIADB_PASSWORD';
	END
fi
exec "$@"
`
