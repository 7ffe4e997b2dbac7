//go:build linux

package image

// serviceScript is a program that can stand in for any service of a Compose file. It ignores its arguments. Release 3 of the image simulates a
// bad update, and tests choose the behaviour with these environment variables:
//
//	STANDIN_PORTS  the ports on which the script serves /release and /name
//	STANDIN_DATA   data directories; release 3 overwrites the file "rows" in each of them, as a migration would
//	STANDIN_FAILS  if set, release 3 exits with status 1 after that migration
//	STANDIN_PAGE   if set, the script also serves /; release 3 prints an error, keeps its ports open, and responds to / with status 500
//	STANDIN_ENDS   if set, the script exits with this status instead of serving
const serviceScript = `#!/bin/sh
trap 'exit 0' TERM INT
if [ "$RELEASE" = 3 ]; then
	for folder in $STANDIN_DATA; do echo migrated >"$folder/rows"; done
	[ -z "$STANDIN_FAILS" ] || { echo "Error: the migration failed" >&2; exit 1; }
fi
[ -z "$STANDIN_ENDS" ] || exit "$STANDIN_ENDS"
mkdir -p /tmp/www && echo "$RELEASE" >/tmp/www/release && echo "$HOMELABOPS_APP" >/tmp/www/name
if [ -n "$STANDIN_PAGE" ]; then
	status="200 OK"
	[ "$RELEASE" != 3 ] || { echo "Error: the migration failed" >&2; status="500 Internal Server Error"; }
	mkdir -p /tmp/www/cgi-bin
	printf '#!/bin/sh\nprintf "Status: %s\\r\\n\\r\\n"\n' "$status" >/tmp/www/cgi-bin/index.cgi
	chmod +x /tmp/www/cgi-bin/index.cgi
fi
for port in $STANDIN_PORTS; do httpd -p "$port" -h /tmp/www; done
while :; do sleep 3600 & wait; done
`

// officialService returns the recipe for the image that runs serviceScript, with the releases 1, 2 and 3. Like many real images, it declares a
// VOLUME, and exposes a port on which not every service that uses the image listens. It also contains the symbolic link /link.
func officialService() Recipe {
	return Recipe{
		Links: map[string]string{"/link": "/srv/target"},
		Name:  "official-service", Version: "1", Description: "Any service of a stack", Directories: []Directory{{Path: "/cache", Mode: 0o777}},
		Official: &Official{
			Repository: "example/service", Tag: "1", Busybox: true, Programs: map[string]string{"/usr/local/bin/service": serviceScript},
			Config: Config{
				Entrypoint: []string{"/usr/local/bin/service"}, Env: []string{defaultPath, "RELEASE=1", "STANDIN_PORTS=8080"},
				ExposedPorts: map[string]struct{}{"8080/tcp": {}}, Volumes: map[string]struct{}{"/cache": {}},
			},
			Releases: map[string][]string{"2": {"RELEASE=2"}, "3": {"RELEASE=3"}},
		},
	}
}

// officialElsewhere returns a variant of officialService in which /var/run links to /srv/run instead of the usual /run.
func officialElsewhere() Recipe {
	recipe := officialService()
	recipe.Name = "official-elsewhere"
	recipe.Links = map[string]string{"/var/run": "/srv/run"}
	recipe.Directories = append(recipe.Directories, Directory{Path: "/srv/run", Mode: 0o755})
	recipe.Official.Repository = "example/elsewhere"
	recipe.Official.Releases = nil
	return recipe
}
