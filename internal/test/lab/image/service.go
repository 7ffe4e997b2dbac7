//go:build linux

package image

// serviceScript stands in for any service of a Compose file. It ignores its arguments.
//
//	STANDIN_PORTS  the ports on which it serves /release and /name
//	STANDIN_DATA   its folders. Release 3 overwrites the file "rows" in each, as a migration does.
//	STANDIN_FAILS  if set, release 3 then exits with 1
//	STANDIN_PAGE   if set, it also serves /. Release 3 prints an error, keeps its ports open, and answers 500 there.
//	STANDIN_ENDS   if set, it exits with this status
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

// officialService has the releases 1, 2 and 3. Like many images, it declares a VOLUME, and a port on which only some of its services listen.
// It has the symbolic link /link.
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

// officialElsewhere is officialService with a /var/run that is no link to /run.
func officialElsewhere() Recipe {
	recipe := officialService()
	recipe.Name = "official-elsewhere"
	recipe.Links = map[string]string{"/var/run": "/srv/run"}
	recipe.Directories = append(recipe.Directories, Directory{Path: "/srv/run", Mode: 0o755})
	recipe.Official.Repository = "example/elsewhere"
	recipe.Official.Releases = nil
	return recipe
}
