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

// Private starts a new Incus server with one empty project, and deletes it after the test. No other test uses this server, so the test may
// reboot or delete it. Each test must choose a different project name, because bridge names are shared by all servers on the machine.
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

// Delete deletes a server that Private started, without waiting for the end of the test. It also removes the network bridges that stacks
// (deployed Compose files) have created on that server.
func (l *Lab) Delete(t testing.TB) {
	t.Helper()
	bridges, _ := os.ReadDir(filepath.Join(l.server.Dir, "networks")) // empty if the server was already deleted
	err := Down(context.Background(), l.Dir(), true)
	for _, bridge := range bridges {
		err = errors.Join(err, removeBridge(context.Background(), bridge.Name()))
	}
	if err != nil {
		t.Error(err)
	}
}
