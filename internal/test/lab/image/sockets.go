//go:build linux

package image

// sockets returns the recipe for tests of connections into an instance. The image contains socat and netcat. It runs an
// echo server (port 7000), a server that never reads (7001), and an HTTP server (8080).
func sockets(suite string) Recipe {
	return Recipe{
		Name: "sockets", Suite: suite, Packages: []string{"bash", "socat", "netcat-openbsd"}, Description: "socat and netcat of Debian " + suite,
		Files: map[string]string{"/srv/www/index.html": "hello\n"},
		Service: "#!/bin/sh\nbusybox nc -ll -p 7000 -e cat &\nbusybox nc -ll -p 7001 -e sleep 600 &\n" +
			"exec busybox httpd -f -p 8080 -h /srv/www\n",
		StopSignal: "KILL",
	}
}
