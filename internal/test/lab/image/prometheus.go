//go:build linux

package image

// prometheus returns the recipe for Debian's Prometheus. It runs as in Debian's package: as the user prometheus, with
// ARGS from /etc/default/prometheus.
func prometheus(suite string) Recipe {
	return Recipe{
		Name: "prometheus", Suite: suite, Packages: []string{"prometheus"}, Description: "Prometheus of Debian " + suite,
		Users:       []User{{Name: "prometheus", ID: 101, Home: "/var/lib/prometheus"}},
		Directories: []Directory{{Path: "/var/lib/prometheus", User: 101, Mode: 0o755}},
		Service:     prometheusService + "exec su -s /bin/sh prometheus -c \"set -f; exec prometheus $ARGS\"\n",
		StopSignal:  "TERM",
	}
}

// brokenPrometheus returns the recipe for a broken release. Its service script first overwrites the data, and then fails to start
// Prometheus.
func brokenPrometheus() Recipe {
	recipe := prometheus("trixie")
	recipe.Version, recipe.Description = "broken", "Prometheus that damages its data and doesn't start"
	recipe.Service = prometheusService + "find \"$data\" -type f -exec sh -c 'echo wrecked >\"$1\"' sh {} \\;\n" +
		"exec su -s /bin/sh prometheus -c \"set -f; exec prometheus --no.such-flag $ARGS\"\n"
	return recipe
}

// prometheusService is the first part of the service script, without the command that starts Prometheus. It changes the
// owner of the data directory, because a new volume belongs to root.
const prometheusService = `#!/bin/sh
set -f
. /etc/default/prometheus
data=/var/lib/prometheus
for arg in $ARGS; do
	case $arg in --storage.tsdb.path=*) data=${arg#*=} ;; esac
done
chown prometheus:prometheus "$data"
`
