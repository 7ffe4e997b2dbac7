package lab

import (
	"context"
	"fmt"
	"os/exec"
	"time"
)

// Reboot does to Incus what a reboot of the host does: the daemon stops its instances and exits, then starts again and starts them.
func (l *Lab) Reboot(ctx context.Context) error {
	binary, err := daemonBinary()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	command := exec.CommandContext(ctx, binary, "shutdown")
	command.Env = l.server.environment()
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("shut down incusd: %w: %s", err, output)
	}
	for l.server.Pid() != 0 {
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait until incusd has exited: %w", ctx.Err())
		case <-time.After(100 * time.Millisecond):
		}
	}
	return l.start(ctx)
}
