package container

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lxc"
)

// This file implements Compose's `restart: on-failure`. Restarts have to be left to Incus, because nothing else can restart a container whose process 1
// was killed. However, Incus 7.0 then restarts the container after every exit, unless it was stopped through the API, which the container can't reach.
// So a hook on the server requests that stop when the program has exited with status 0.

// stopCompletedJob is the shell script of that hook. It blocks on a lock that the launcher holds while the program runs. The launcher signals success by
// changing its process name to launcher.Completed, and that name is all that the script reads from the container. The script then asks Incus to stop
// the container, and repeats that request every 5 seconds until the container is gone.
//
// The shell function pause sleeps for 50 ms. It fails once the container is gone, or the number of pauses in $left is used up.
//
// The script must exit when the container does, or LXC can't delete the container's cgroup. It finds the server's INCUS_DIR in the command line of
// Incus's own post-stop hook.
const stopCompletedJob = `PATH=` + renderer.ServerPath + `;
	pause() { [ -e /proc/$LXC_PID/ns/mnt ] && [ $((left -= 1)) -gt 0 ] && sleep 0.05; };
	completed() { [ -e /proc/$LXC_PID/ns/mnt ] && read -r name </proc/$LXC_PID/comm && [ "$name" = ` + launcher.Completed + ` ]; };
	left=400;
	while ! completed && pause; do flock /proc/$LXC_PID/ns/pid true; done;
	case $LXC_NAME in *_*) project=${LXC_NAME%_*} ;; *) project=default ;; esac;
	while completed && command -v incus; do
		folder=$(grep -m 1 "^lxc.hook.post-stop = .* callhook " "$LXC_CONFIG_FILE" | cut -d " " -f 5);
		env -i PATH=$PATH INCUS_DIR="${folder:?}" incus query --force-local -X PUT -d "{\"action\": \"stop\", \"timeout\": 30}"
			"/1.0/instances/${LXC_NAME##*_}/state?project=$project";
		left=100;
		while pause; do true; done;
	done`

// onFailureHookLines returns the raw.lxc line that installs the hook, if the service is restarted only after a failure.
func onFailureHookLines(o launcher.Options) []string {
	if !o.RestartOnFailure {
		return nil
	}
	return []string{lxc.BackgroundHook(stopCompletedJob)}
}
