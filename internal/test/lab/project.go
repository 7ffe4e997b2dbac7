//go:build linux

package lab

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

// cleanupTimeout limits the cleanup of one project after a test. 50 instances take about 10 s, and far longer on the emulated server.
const cleanupTimeout = 5 * time.Minute

// Project creates an Incus project for the test and returns its name. The project shares the lab's images and network.
// Its default profile has a root disk, and eth0 on the lab's bridge. The project and everything in it are deleted after
// the test.
func (l *Lab) Project(t testing.TB) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	name := projectName(t.Name())
	t.Cleanup(func() { l.removeProject(t, name) }) // registered first, so that a partly created project is deleted too
	if err := l.makeProject(ctx, name); err != nil {
		t.Fatalf("create a project for the test: %v", err)
	}
	return name
}

// makeProject creates a project and its profile.
func (l *Lab) makeProject(ctx context.Context, name string) error {
	if _, err := l.server.Run(ctx, "project", "create", name, "-c", "features.images=false", "-c", "features.profiles=true",
		"-c", "features.networks=false", "-c", "features.storage.volumes=true", "-c", "features.storage.buckets=true"); err != nil {
		return err
	}
	profile, err := json.Marshal(map[string]any{"devices": map[string]any{
		"root": map[string]string{"type": "disk", "path": "/", "pool": l.record.Pool},
		"eth0": map[string]string{"type": "nic", "name": "eth0", "network": l.record.Bridge},
	}})
	if err != nil {
		return err
	}
	_, err = l.server.runWithInput(ctx, string(profile), "profile", "edit", "default", "--project", name)
	return err
}

// removeProject deletes the project and everything in it. If that fails, the test fails.
func (l *Lab) removeProject(t testing.TB, name string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	l.recover(ctx, t)
	if err := l.emptyAndDelete(ctx, name); err != nil && !strings.Contains(err.Error(), "not found") {
		t.Errorf("delete the test's project: %v", err)
	}
}

// emptyAndDelete deletes instances, volumes, profiles and the project, in this order. It doesn't use `incus project
// delete --force`, which deletes one instance after another. In Incus 6.0.4 that command also empties the profiles of
// the default project if the deleted project shares them.
func (l *Lab) emptyAndDelete(ctx context.Context, project string) error {
	in := func(arguments ...string) []string { return append(arguments, "--project", project) }
	instances, err := l.names(ctx, in("list", "--columns", "n")...)
	if err != nil {
		return err
	}
	if err := l.deleteAll(ctx, instances, func(name string) []string { return in("delete", "--force", name) }); err != nil {
		return err
	}
	pools, err := l.poolsOf(ctx, project)
	if err != nil {
		return err
	}
	for _, pool := range pools {
		volumes, err := l.names(ctx, in("storage", "volume", "list", pool, "type=custom", "--columns", "n")...)
		if err != nil {
			return err
		}
		volumes = slices.DeleteFunc(volumes, func(name string) bool { return strings.Contains(name, "/") }) // snapshots are deleted with their volume
		// Incus 7.0.2 may fail to delete a ZFS clone and its origin at the same time.
		for _, name := range volumes {
			if _, err := l.server.Run(ctx, in("storage", "volume", "delete", pool, name)...); err != nil {
				return err
			}
		}
	}
	profiles, err := l.names(ctx, in("profile", "list", "--columns", "n")...)
	if err != nil {
		return err
	}
	profiles = slices.DeleteFunc(profiles, func(name string) bool { return name == "default" })
	if err := l.deleteAll(ctx, profiles, func(name string) []string { return in("profile", "delete", name) }); err != nil {
		return err
	}
	_, err = l.server.Run(ctx, "project", "delete", project)
	return err
}

// names runs a list command with one column and returns its lines.
func (l *Lab) names(ctx context.Context, listing ...string) ([]string, error) {
	output, err := l.server.Run(ctx, append(listing, "--format", "csv")...)
	return strings.Fields(output), err
}

// deleteAll deletes several objects in parallel.
func (l *Lab) deleteAll(ctx context.Context, names []string, command func(name string) []string) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(8)
	for _, name := range names {
		group.Go(func() error {
			_, err := l.server.Run(ctx, command(name)...)
			return err
		})
	}
	return group.Wait()
}

// projectPrefix marks projects that belong to tests.
const projectPrefix = "t-"

// projectName returns a unique name that contains the test's name. It is short, because LXC uses it in paths and cgroup
// names.
func projectName(test string) string {
	clean := strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= '0' && r <= '9':
			return r
		case r >= 'A' && r <= 'Z':
			return r + 'a' - 'A'
		default:
			return -1
		}
	}, strings.TrimPrefix(test, "Test"))
	return fmt.Sprintf(projectPrefix+"%s-%s", clean[:min(len(clean), 24)], strings.ToLower(rand.Text()[:8]))
}
