//go:build linux

package lab

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"testing"
	"time"
)

// PrivateCluster starts a cluster for this test only, in a separate directory, and deletes it after the test. Use
// it for tests that cause faults: such tests then neither wait for other tests nor affect them. The cluster starts in a few
// seconds and has no images.
func PrivateCluster(t testing.TB) *Cluster {
	t.Helper()
	dir := fmt.Sprintf("/var/tmp/homelabops-test-%d-%s", os.Getpid(), rand.Text()[:8]) // short, because Unix socket paths have a length limit
	t.Cleanup(func() {
		if err := ClusterDown(context.Background(), dir, true); err != nil {
			t.Error(err)
		}
	})
	start := time.Now()
	c, err := ClusterUp(t.Context(), dir, testLog{t})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("cluster started in %s", time.Since(start).Round(time.Millisecond))
	return c
}
