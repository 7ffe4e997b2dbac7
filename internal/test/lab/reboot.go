//go:build linux

package lab

import (
	"context"
	"fmt"
	"os/exec"
	"time"
)

// Reboot simulates a reboot of the host: the daemon stops its instances and exits, and is then started again and restarts the instances.
func (l *Lab) Reboot(ctx context.Context) error {
	binary, err := daemonBinary()
	if err != nil {
		return err
	}

	shutdownCtx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	command := exec.CommandContext(shutdownCtx, binary, "shutdown")
	command.Env = l.server.environment()
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("shut down incusd: %w: %s", err, output)
	}

	for l.server.Pid() != 0 {
		select {
		case <-shutdownCtx.Done():
			return fmt.Errorf("wait until incusd has exited: %w", shutdownCtx.Err())
		case <-time.After(100 * time.Millisecond):
		}
	}
	return l.start(ctx)
}
