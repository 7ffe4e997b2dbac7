//go:build linux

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
	stopping, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	command := exec.CommandContext(stopping, binary, "shutdown")
	command.Env = l.server.environment()
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("shut down incusd: %w: %s", err, output)
	}
	for l.server.Pid() != 0 {
		select {
		case <-stopping.Done():
			return fmt.Errorf("wait until incusd has exited: %w", stopping.Err())
		case <-time.After(100 * time.Millisecond):
		}
	}
	return l.start(ctx)
}
