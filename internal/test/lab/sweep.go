//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// sweep deletes the projects, storage pools and forwards that killed tests have left. It does nothing while any test uses
// the lab, because it can't tell leftovers from objects in use.
func (l *Lab) sweep(ctx context.Context, log io.Writer) error {
	use, err := tryLock(l.state.use(), exclusive)
	if errors.Is(err, errHeld) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("clean up lab: %w", err)
	}
	defer use.unlock()
	return l.sweepLocked(ctx, log)
}

// sweepLocked is like sweep, but requires that the caller has locked the lab for exclusive use.
func (l *Lab) sweepLocked(ctx context.Context, log io.Writer) error {
	projects, err := l.names(ctx, "project", "list", "--columns", "n")
	if err != nil {
		return fmt.Errorf("clean up lab: %w", err)
	}
	for _, project := range projects {
		if !strings.HasPrefix(project, projectPrefix) {
			continue
		}
		fmt.Fprintf(log, "deleting project %s of a killed test\n", project)
		if err := l.emptyAndDelete(ctx, project); err != nil {
			return fmt.Errorf("clean up lab: %w", err)
		}
	}
	pools, err := l.extraPools(ctx, projectPrefix)
	if err != nil {
		return fmt.Errorf("clean up lab: %w", err)
	}
	for _, pool := range pools {
		fmt.Fprintf(log, "deleting storage pool %s of a killed test\n", pool)
		if _, err := l.server.Run(ctx, "storage", "delete", pool); err != nil {
			return fmt.Errorf("clean up lab: %w", err)
		}
	}
	forwards, err := l.names(ctx, "network", "forward", "list", l.record.Bridge, "--columns", "l")
	if err != nil {
		return fmt.Errorf("clean up lab: %w", err)
	}
	for _, address := range forwards {
		if !l.record.Subnet.isTestForward(address) {
			continue
		}
		fmt.Fprintf(log, "deleting forward %s of a killed test\n", address)
		if _, err := l.server.Run(ctx, "network", "forward", "delete", l.record.Bridge, address); err != nil {
			return fmt.Errorf("clean up lab: %w", err)
		}
	}
	return nil
}
