//go:build linux

package image

import "fmt"

// Recipes returns all recipes.
func Recipes() []Recipe {
	return []Recipe{
		web("1.0.0", "good"),
		web("1.1.0", "good"),
		web("1.2.0", "good"),
		web("2.0.0-bad", "bad"),
		web("2.0.1-dead", "dead"),
		web("2.0.2-late", "late"),
		nginx("bookworm"),
		nginx("trixie"),
		caddy(),
		haproxy("bullseye", "5.32"),
		haproxy("bookworm", "5.36"),
		haproxy("trixie", "5.40"),
		haproxy("forky", ""),
		agent("1.0.0", "good"),
		agent("1.1.0", "good"),
		agent("2.0.0-bad", "bad"),
		alloyStandin("1.0.0", "0.0.0.0:12345"),
		alloyStandin("1.1.0", "127.0.0.1:12345"),
		etcd("bookworm"),
		etcd("trixie"),
		etcd("forky"),
		galera("bookworm"),
		galera("bookworm-security"),
		postgres("bookworm", "15"),
		postgres("bookworm-security", "15"),
		postgres("trixie", "17"),
		postgresWithOldPatroni(),
		prometheus("bookworm"),
		prometheus("trixie"),
		brokenPrometheus(),
		notes("1.0.0", "good"),
		notes("1.1.0", "good"),
		notes("2.0.0-corrupt", "corrupt"),
		vaultwarden("1.34.3"),
		vaultwarden("1.35.0"),
		k8sServer("1.33.4"),
		k8sServer("1.34.3"),
		k8sAgent("1.33.4"),
		k8sAgent("1.34.3"),
		sockets("bookworm"),
		debian(),
		debianForBuilds(),
		kubeadmNode(),
	}
}

// web returns the recipe for a release of a small web server. See webserver/main.go for the behaviours.
func web(version, behaviour string) Recipe {
	return Recipe{
		Name: "web", Version: version, Description: "Web server for tests; behaviour " + behaviour,
		Webserver: true, StopSignal: "TERM",
		Service: fmt.Sprintf("#!/bin/sh\nexec /usr/local/bin/webserver -version %s -behaviour %s\n", version, behaviour),
	}
}

// nginx returns the recipe for Debian's nginx. It serves a default page until it is configured.
func nginx(suite string) Recipe {
	return Recipe{
		Name: "nginx", Suite: suite, Packages: []string{"nginx"}, Description: "nginx of Debian " + suite,
		Users: []User{{Name: "www-data", ID: 33, Home: "/var/www"}},
		Directories: []Directory{
			{Path: "/var/log/nginx", Mode: 0o755}, {Path: "/var/www/html", Mode: 0o755},
			{Path: "/var/lib/nginx", Mode: 0o755}, {Path: "/etc/nginx/sites-enabled", Mode: 0o755},
		},
		Files: map[string]string{
			"/etc/nginx/sites-enabled/default": "server {\n\tlisten 80 default_server;\n\troot /var/www/html;\n}\n",
			"/var/www/html/index.html":         "nginx\n",
		},
		Service:    "#!/bin/sh\nexec nginx -g 'daemon off;'\n",
		StopSignal: "QUIT",
	}
}

// caddy returns the recipe for Debian's Caddy. It serves a default page until it is configured.
func caddy() Recipe {
	return Recipe{
		Name: "caddy", Suite: "trixie", Packages: []string{"caddy"}, Without: withoutNSS, Description: "caddy of Debian trixie",
		Users:       []User{{Name: "caddy", ID: 100, Home: "/var/lib/caddy"}},
		Directories: []Directory{{Path: "/var/lib/caddy", User: 100, Mode: 0o755}},
		Service:     "#!/bin/sh\nexport HOME=/var/lib/caddy\nexec caddy run --config /etc/caddy/Caddyfile\n",
		StopSignal:  "TERM",
	}
}

// withoutNSS lists packages that Caddy needs only to install its own certificate authority in browsers.
var withoutNSS = []string{"libnss3*", "libnspr4", "libsqlite3-0"}
