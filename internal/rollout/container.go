package rollout

import (
	"context"
	"regexp"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// consoleTries limits the attempts to read an instance's console log. Incus 7.0 rejects the request while the instance is stopping.
const consoleTries = 5

// terminalCodes matches carriage returns, and the escape sequences for colors and cursor movements.
var terminalCodes = regexp.MustCompile(`\r|\x1b\[[0-?]*[ -/]*[@-~]`)

// lastOutput returns the last lines of a new instance's console, or of its cloud-init log if it uses cloud-init. These lines often show
// why the software failed, and are lost when the instance is deleted.
func (r *run) lastOutput(ctx context.Context, instance string) string {
	read := r.Incus.GetInstanceConsole
	switch rep := r.replicaOfNew(instance); {
	case r.image.Container:
	case rep == nil || rep.stage < started:
		return ""
	case rep.next.UsesCloudInit():
		read = func(ctx context.Context, instance string) (string, error) {
			text, _, err := r.instances.ReadFile(ctx, instance, "/var/log/cloud-init-output.log")
			return text, err
		}
	}
	if instance == "" {
		return ""
	}
	ctx, stop := context.WithTimeout(ctx, retry.CheckLimit)
	defer stop()
	output, err := read(ctx, instance)
	for try := 1; err != nil && try < consoleTries && r.Clock.Sleep(ctx, retry.BusyPause) == nil; try++ {
		output, err = read(ctx, instance)
	}
	if err != nil {
		r.log(ctx, "could not read the output of an instance", map[string]any{"instance": instance, "error": err.Error()})
		return ""
	}
	const lines = 10
	all := strings.Split(strings.TrimSpace(terminalCodes.ReplaceAllString(strings.ToValidUTF8(output, "�"), "")), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
