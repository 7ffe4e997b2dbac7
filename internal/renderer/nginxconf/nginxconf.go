// Package nginxconf contains the parts that all App types based on nginx share: a minimal configuration, reloads and
// configuration checks.
package nginxconf

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/daemon"
)

// Path is the path of nginx's configuration, both in its packages and in its container image.
const Path = "/etc/nginx/nginx.conf"

// StopSignal makes nginx complete open requests before it stops.
const StopSignal = "SIGQUIT"

// Daemon describes how to reload nginx: with a signal to the master process. "nginx -s reload" would fail if the new
// configuration changes the path of the PID file.
func Daemon() daemon.Daemon {
	return daemon.Daemon{
		Program: "nginx",
		Check:   func(path string) []string { return CheckCommand("-c", path) },
		Signal:  "HUP",
		Log:     "/var/log/nginx/error.log",
		Failure: "[emerg]",
	}
}

// CheckCommand returns a command that exits with 0 if the configuration is valid. The command redirects nginx's output to a
// temporary file, because the official image logs to /dev/stdout and /dev/stderr. Under "incus exec", both are pipes that
// nginx can't open.
func CheckCommand(arguments ...string) []string {
	const script = `nginx -t -q "$@" >/tmp/homelab-ops-nginx 2>&1; code=$?; cat /tmp/homelab-ops-nginx >&2; rm -f /tmp/homelab-ops-nginx; exit $code`
	return append([]string{"sh", "-c", script, "sh"}, arguments...)
}

// mediaTypes are the types of common web files. Not every image has a mime.types file.
var mediaTypes = []string{
	"text/html html htm", "text/css css", "text/javascript js mjs", "text/plain txt", "text/markdown md", "text/csv csv",
	"text/xml xml", "application/json json map", "application/manifest+json webmanifest", "application/pdf pdf",
	"application/wasm wasm", "application/rss+xml rss", "application/atom+xml atom", "application/zip zip",
	"image/svg+xml svg svgz", "image/png png", "image/jpeg jpg jpeg", "image/gif gif", "image/webp webp", "image/avif avif",
	"image/x-icon ico", "font/woff woff", "font/woff2 woff2", "font/ttf ttf", "audio/mpeg mp3", "video/mp4 mp4",
}

// Frame returns a minimal nginx.conf that wraps the given text in an http block. It omits the daemon directive, which is
// already passed with -g and must not appear twice. It also omits the user directive, since only the image's default user
// is sure to exist.
func Frame(http string) string {
	var b strings.Builder
	b.WriteString("# Written by homelabops. Changes are overwritten.\n" +
		"worker_processes auto;\n" +
		"pid /run/nginx.pid;\n" +
		"error_log /var/log/nginx/error.log error;\n" +
		"events {\n    worker_connections 1024;\n}\n" +
		"http {\n    types {\n")
	for _, t := range mediaTypes {
		b.WriteString("        " + t + ";\n")
	}
	b.WriteString("    }\n" +
		"    default_type application/octet-stream;\n" +
		"    charset utf-8;\n" +
		"    access_log off;\n" +
		"    log_not_found off;\n" +
		"    server_tokens off;\n" +
		"    sendfile on;\n" +
		"    keepalive_timeout 65;\n")
	b.WriteString(http)
	b.WriteString("}\n")
	return b.String()
}

// Explain adds nginx's error to a failed health check if nginx rejects its configuration. The result is a
// renderer.ErrTerminal unless the problem may be temporary.
func Explain(ctx context.Context, look renderer.Prober, t renderer.Target, probed error) error {
	err := look.Exec(ctx, t, renderer.ExecProbe{Command: CheckCommand()})
	switch {
	case err == nil:
		return probed
	case errors.Is(err, incus.ErrCommandNotFound):
		return fmt.Errorf("%w. The provider could not check the configuration, because the instance has no nginx command", probed)
	case !strings.Contains(err.Error(), "[emerg]"):
		return probed
	case slices.ContainsFunc(temporary, func(words string) bool { return strings.Contains(err.Error(), words) }):
		return fmt.Errorf("%w\nConfiguration check: %w", probed, err)
	}
	return renderer.InvalidConfiguration("nginx", err, probed)
}

// temporary lists substrings of nginx errors that may go away on their own, such as a failed DNS lookup.
var temporary = []string{"host not found", "could not be resolved", "Address already in use"}
