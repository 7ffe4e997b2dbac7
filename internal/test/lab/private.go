//go:build linux

package lab

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// Private starts an empty server for this test only, which may reboot or delete it. Servers share the names of bridges, so each test needs
// another name for its project.
func Private(t testing.TB, project string) *Lab {
	t.Helper()
	dir := fmt.Sprintf("/var/tmp/homelabops-test-%d-%s", os.Getpid(), rand.Text()[:8])
	l, err := Up(t.Context(), dir, testLog{t})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Delete(t) })
	if err := l.makeProject(t.Context(), project); err != nil {
		t.Fatal(err)
	}
	return l
}

// Delete deletes a private server at once, with the bridges of its stacks.
func (l *Lab) Delete(t testing.TB) {
	t.Helper()
	bridges, _ := os.ReadDir(filepath.Join(l.server.Dir, "networks")) // none if it is deleted already
	err := Down(context.Background(), l.Dir(), true)
	for _, bridge := range bridges {
		err = errors.Join(err, removeBridge(context.Background(), bridge.Name()))
	}
	if err != nil {
		t.Error(err)
	}
}
