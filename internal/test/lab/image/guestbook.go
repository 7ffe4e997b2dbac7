//go:build linux

package image

// guestbookScript simulates a web application that stores its data in PostgreSQL. It connects to DATABASE_URL, with the password from the secret
// named "database". If BROKEN is set, both of its paths respond with 404.
//
//	GET /         inserts a row, and responds with the release and the row's ID
//	GET /health   responds with "ok"
const guestbookScript = `#!/bin/sh
trap 'exit 0' TERM INT
PGPASSWORD=$(cat /etc/homelab-ops/secrets/database)
export PGPASSWORD PGCLIENTENCODING=UTF8
until psql "$DATABASE_URL" -Xqc 'create table if not exists entries (id uuid primary key default gen_random_uuid())'; do sleep 1; done

mkdir -p /tmp/www/cgi-bin
if [ -z "$BROKEN" ]; then
	echo ok >/tmp/www/health
	cp /usr/local/bin/sign /tmp/www/cgi-bin/index.cgi
fi
httpd -p 8080 -h /tmp/www
while :; do sleep 3600 & wait; done
`

// guestbookSignScript is the CGI script behind GET /. It sleeps first, so that a stream of requests leaves CPU time for the servers.
const guestbookSignScript = `#!/bin/sh
sleep 0.2
if id=$(timeout 4 psql "$DATABASE_URL" -XAtqc 'insert into entries default values returning id'); then
	printf 'Content-Type: text/plain\r\n\r\n%s %s\n' "$RELEASE" "$id"
else
	printf 'Status: 503 No database\r\n\r\n'
fi
`

// officialGuestbook returns the recipe for the image that runs guestbookScript. Its releases 1.0.0 and 1.0.1 work, and 1.0.2 is broken.
func officialGuestbook() Recipe {
	return Recipe{
		Name: "official-guestbook", Version: "1.0.0", Description: "A web application on PostgreSQL", Suite: "trixie",
		Packages: []string{"postgresql-client-17"}, Without: []string{"postgresql-client-common", "sensible-utils"},
		Links: map[string]string{"/usr/local/bin/psql": "/usr/lib/postgresql/17/bin/psql"},
		Official: &Official{
			Repository: "example/guestbook", Tag: "1.0.0", Busybox: true,
			Programs: map[string]string{"/usr/local/bin/guestbook": guestbookScript, "/usr/local/bin/sign": guestbookSignScript},
			Config: Config{
				Entrypoint: []string{"/usr/local/bin/guestbook"}, Env: []string{defaultPath, "RELEASE=1.0.0"},
				ExposedPorts: map[string]struct{}{"8080/tcp": {}},
			},
			Releases: map[string][]string{"1.0.1": {"RELEASE=1.0.1"}, "1.0.2": {"RELEASE=1.0.2", "BROKEN=1"}},
		},
	}
}
