package container

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lxc"
)

// Only Incus can restart a container whose process 1 was killed. But Incus 7.0 then restarts it after each end, except for a stop through its API,
// which the container can't reach. So a hook on the server requests that stop when the program has ended with status 0.

// stopCompletedJob sleeps on a lock that the launcher holds while its program runs. It reads nothing of the container but the name of
// process 1. It must end with the container, or LXC can't delete its cgroup. Incus's own hook has the folder of the server.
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

// jobLines returns the lines of raw.lxc for a service that is restarted only after a failure.
func jobLines(o launcher.Options) []string {
	if !o.OnFailure {
		return nil
	}
	return []string{lxc.BackgroundHook(stopCompletedJob)}
}
