package instance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// explainStart adds the cause to the error of a failed start, for which Incus only reports LXC's exit status. It returns other errors unchanged.
func (c *Client) explainStart(ctx context.Context, name string, err error) error {
	var failed *incus.Error // forkstart and forklxc are the subcommands with which Incus runs LXC
	if !errors.As(err, &failed) || (!strings.Contains(failed.Message, "forkstart") && !strings.Contains(failed.Message, "forklxc")) {
		return err
	}
	return c.ExplainExit(ctx, name, err)
}

// ExplainExit adds the cause from LXC's log to err if LXC could not set up the container. This is also needed after a start that seemed to succeed:
// for a container image, Incus 7.0.2 reports success, and the container just stops.
func (c *Client) ExplainExit(ctx context.Context, name string, err error) error {
	ctx, stop := context.WithTimeout(ctx, retry.ConnectionsTimeout)
	defer stop()
	logged, _ := c.Incus.GetInstanceStartErrors(ctx, name) // if the log is unavailable, err is returned unchanged
	if !slices.ContainsFunc(logged, func(message string) bool { return strings.Contains(message, "Failed to spawn container") }) {
		return err
	}

	const shown = 2 // later errors are consequences of the first
	logged = logged[:min(len(logged), shown)]
	lines := []string{"LXC reports: " + strings.Join(logged, ". ")}
	if strings.Contains(strings.ToLower(lines[0]), "mount") {
		lines = append(lines, c.mountsOnLinks(ctx, name)...)
	}
	return fmt.Errorf("%w.\n%s", err, strings.Join(lines, ".\n"))
}

// mountsOnLinks describes each disk of a stopped container whose path contains a symbolic link. LXC refuses to mount such a disk.
func (c *Client) mountsOnLinks(ctx context.Context, name string) []string {
	raw, _, err := c.Incus.GetInstance(ctx, name)
	if err != nil {
		return nil
	}
	files, err := c.Incus.OpenInstanceFiles(ctx, name)
	if err != nil {
		return nil
	}
	defer files.Close()

	var all []string
	for _, disk := range slices.Sorted(maps.Keys(raw.ExpandedDevices)) {
		device := raw.ExpandedDevices[disk]
		if device["type"] != "disk" {
			continue
		}
		at := path.Join("/", device["path"])
		if target := files.Resolve(at); target != at {
			all = append(all, fmt.Sprintf("Incus can't mount %q at %s, because a symbolic link in the image leads from there to %s. Set its path to %[3]q",
				disk, at, target))
		}
	}
	return all
}

// Console returns what an instance has written to its console. It implements daemon.Console.
func (c *Client) Console(ctx context.Context, name string) (string, error) {
	return c.Incus.GetInstanceConsole(ctx, name)
}
