//go:build linux

package lab

import (
	"context"
	"slices"
	"strings"
	"testing"
)

// ExtraPool creates another storage pool and returns its name. The pool is deleted after the test. Create the project that
// uses the pool after this call: cleanups run in reverse order, and Incus can't delete a pool that still has volumes.
func (l *Lab) ExtraPool(t testing.TB, driver string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	name := projectName(t.Name())
	t.Cleanup(func() { // registered before the creation, so that a partly created pool is deleted too
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		defer cancel()
		l.recover(ctx, t)
		if _, err := l.server.Run(ctx, "storage", "delete", name); err != nil && !strings.Contains(err.Error(), "not found") {
			t.Errorf("delete the test's storage pool: %v", err)
		}
	})
	create := []string{"storage", "create", name, driver}
	if driver != "dir" {
		create = append(create, "size=1GiB") // a sparse loop file
	}
	if _, err := l.server.Run(ctx, create...); err != nil {
		t.Fatalf("create a storage pool for the test: %v", err)
	}
	return name
}

// extraPools returns the storage pools whose names start with prefix.
func (l *Lab) extraPools(ctx context.Context, prefix string) ([]string, error) {
	all, err := l.names(ctx, "storage", "list", "--columns", "n")
	return slices.DeleteFunc(all, func(name string) bool { return !strings.HasPrefix(name, prefix) }), err
}

// poolsOf returns the storage pools that may contain volumes of a test's project: the lab's pool and the pools that
// this test has created. It omits pools of other tests, which may be deleted at any time.
func (l *Lab) poolsOf(ctx context.Context, project string) ([]string, error) {
	extra, err := l.extraPools(ctx, project[:strings.LastIndex(project, "-")+1])
	if l.record.Emulated {
		return append(extra, HostZFS, HostLVM), err
	}
	return append(extra, l.record.Pool), err
}
