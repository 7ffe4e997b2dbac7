//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// Evacuate moves all instances of a member to other members. Incus places no new instances on it until Restore.
func (c *Cluster) Evacuate(ctx context.Context, name string) error {
	_, err := c.Incus(ctx, "cluster", "evacuate", name, "--force", "--quiet")
	return err
}

// Restore ends a member's evacuation and moves its instances back.
func (c *Cluster) Restore(ctx context.Context, name string) error {
	_, err := c.Incus(ctx, "cluster", "restore", name, "--force", "--quiet")
	return err
}

// Move moves an instance to another member. A running instance is stopped and started again, because live migration of
// containers requires CRIU.
func (c *Cluster) Move(ctx context.Context, project, instance, to string) error {
	listing, err := c.Incus(ctx, "list", "^"+instance+"$", "--project", project, "--format", "csv", "--columns", "s")
	if err != nil {
		return err
	}
	running := strings.TrimSpace(listing) != "STOPPED"
	steps := [][]string{
		{"stop", instance, "--force"},
		{"move", instance, "--target", to, "--quiet"},
		{"start", instance},
	}
	if !running {
		steps = steps[1:2]
	}
	for _, step := range steps {
		if _, err := c.Incus(ctx, append(step, "--project", project)...); err != nil {
			return fmt.Errorf("move %s to %s: %w", instance, to, err)
		}
	}
	return nil
}

// Location returns the name of the member that has the instance, running or not.
func (c *Cluster) Location(ctx context.Context, project, instance string) (string, error) {
	listing, err := c.Incus(ctx, "list", "^"+instance+"$", "--project", project, "--format", "csv", "--columns", "L")
	if err != nil {
		return "", err
	}
	if location := strings.TrimSpace(listing); location != "" {
		return location, nil
	}
	return "", errors.New("instance " + instance + " doesn't exist in project " + project)
}
