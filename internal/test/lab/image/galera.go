//go:build linux

package image

// galera returns the recipe for Debian's MariaDB with Galera. Its service is the script that the App type writes.
func galera(suite string) Recipe {
	return Recipe{
		Name: "galera", Suite: suite, Description: "MariaDB with Galera, of Debian " + suite,
		Packages:    append([]string{"mariadb-server", "mariadb-backup", "iproute2", "libbpf1", "libelf1", "diffutils", "hostname"}, debianBase...),
		Without:     []string{"*-perl", "usrmerge"},
		Remove:      []string{"usr/bin/aria_*", "usr/bin/myisam*"},
		Users:       []User{{Name: "mysql", ID: 106, Home: "/nonexistent"}},
		Directories: []Directory{{Path: "/var/lib/mysql", User: 106, Mode: 0o755}},
		Links:       map[string]string{"/etc/mysql/my.cnf": "mariadb.cnf", "/usr/bin/awk": "gawk"},
		Service:     "#!/bin/sh\nexec /etc/homelab-ops/galera/member run >>/var/log/mariadb.log 2>&1\n",
		StopSignal:  "TERM",
	}
}

// officialMariaDB is like https://github.com/MariaDB/mariadb-docker, but without the entrypoint, which the App type doesn't use.
func officialMariaDB(tag, suite string) Recipe {
	recipe := galera(suite)
	recipe.Name, recipe.Version, recipe.Description = "official-mariadb", tag, "MariaDB like the official image"
	recipe.Users[0].ID, recipe.Directories[0].User = 999, 999
	recipe.Directories = append(recipe.Directories, Directory{Path: "/run/mysqld", User: 999, Mode: 0o1777})
	recipe.Service, recipe.StopSignal = "", ""
	recipe.Official = &Official{
		Repository: "library/mariadb", Tag: tag,
		Config: Config{
			Cmd: []string{"mariadbd"}, Env: []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8"},
			Volumes: map[string]struct{}{"/var/lib/mysql": {}}, ExposedPorts: map[string]struct{}{"3306/tcp": {}},
		},
	}
	return recipe
}
