//go:build linux

package lab

import (
	"context"
	"testing"
)

// clusterUses counts the tests in this process that use the cluster.
var clusterUses processUse

// AttachCluster returns the running cluster, shared with other tests. It fails the test if the cluster isn't running or
// healthy.
func AttachCluster(t testing.TB) *Cluster {
	t.Helper()
	cluster := attachCluster(t, shared)
	if err := cluster.checkMembers(); err != nil {
		t.Fatalf("could not use the cluster: %v: run `make cluster-up`", err)
	}
	return cluster
}

// AttachClusterAlone returns the cluster for a test that causes faults or adds members. It waits until no other test in
// any process uses the cluster. A test that is already attached must not call it, since it would wait for itself. After
// the test, all faults are repaired and added members are removed.
func AttachClusterAlone(t testing.TB) *Cluster {
	t.Helper()
	cluster := attachCluster(t, exclusive)
	cluster.alone = true
	cluster.restore(t) // a killed test may have left faults
	t.Cleanup(func() { cluster.restore(t) })
	return cluster
}

func attachCluster(t testing.TB, mode lockMode) *Cluster {
	t.Helper()
	dir := ClusterDir()
	ctx, cancel := context.WithTimeout(context.Background(), useTimeout)
	defer cancel()
	if _, err := openCluster(dir); err != nil {
		t.Fatalf("could not use the cluster: %s: %v: run `make cluster-up`", dir, err)
	}
	if err := clusterUses.begin(ctx, dir, mode); err != nil {
		t.Fatalf("attach to the cluster: %v", err)
	}
	t.Cleanup(func() { clusterUses.end(mode) })
	cluster, err := openCluster(dir) // the cluster may have changed while this test waited
	if err != nil {
		t.Fatalf("could not use the cluster: %s: %v: run `make cluster-up`", dir, err)
	}
	return cluster
}

// Project creates an Incus project for the test and returns its name. See Lab.Project.
func (c *Cluster) Project(t testing.TB) string {
	t.Helper()
	name := c.lab.Project(t)
	t.Cleanup(func() { c.recover(context.Background(), t) }) // runs first, because deleting the project requires all members
	return name
}

// recover repairs the members after a test that called AttachClusterAlone. Every cleanup that needs the members calls
// it first.
func (c *Cluster) recover(ctx context.Context, t testing.TB) {
	t.Helper()
	if !c.alone {
		return
	}
	if err := c.repair(ctx); err != nil {
		t.Errorf("repair the cluster: %v", err)
	}
}

// restore repairs all members and removes the members that tests have added.
func (c *Cluster) restore(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), clusterTimeout)
	defer cancel()
	held, err := lock(ctx, c.lab.state.lock(), exclusive)
	if err != nil {
		t.Errorf("repair the cluster: %v", err)
		return
	}
	defer held.unlock()
	c.recover(ctx, t)
	if err := c.removeAdded(ctx, testLog{t}); err != nil {
		t.Errorf("repair the cluster: %v", err)
	}
}
