//go:build linux

package image

// reporterImage returns the recipe for an image that lets tests check how a container's program is started and stopped. The program writes its
// PID, arguments, environment, user and groups to files in /tmp, and starts a background daemon that it never stops. On SIGTERM, SIGINT or
// SIGQUIT, it records the signal and takes 3 seconds to exit. On SIGUSR1, it exits at once.
func reporterImage(tag, stopSignal string) Recipe {
	return Recipe{
		Name: "official-reporter", Version: tag, Description: "A program that reports how it runs",
		Users:       []User{{Name: "app", ID: 1000, Home: "/home/app"}, {Name: "other", ID: 1001, Home: "/home/other"}},
		Directories: []Directory{{Path: "/srv", Mode: 0o755}},
		Files:       map[string]string{"/etc/group": "root:x:0:\napp:x:1000:\nother:x:1001:\nmedia:x:2000:app,other\n"},
		Official: &Official{
			Repository: "lab/reporter", Tag: tag, Busybox: true,
			Config: Config{
				Entrypoint: []string{"report", "first"}, Cmd: []string{"from the image"}, User: "app", WorkingDir: "/srv", StopSignal: stopSignal,
				Env: []string{defaultPath, "FROM_IMAGE=image", "KEPT=image"},
			},
			Programs: map[string]string{"/usr/local/bin/report": `#!/bin/sh
for signal in TERM INT QUIT; do trap "echo SIG$signal >/tmp/signal; sleep 3; echo saved >/tmp/saved; exit" $signal; done
trap exit USR1
echo $$ >/tmp/pid
printf '[%s]' "$@" >/tmp/arguments
tr '\0' '\n' </proc/$$/environ >/tmp/environment
echo "$(id -u):$(id -g) $(pwd)" >/tmp/user
id -G >/tmp/groups
setsid sleep 1d &
touch /tmp/ready
while :; do sleep 1d & wait $!; done
`},
		},
	}
}
