//go:build linux

// Package lab runs real Incus servers for tests, benchmarks and the demo. A lab is a private daemon with its own
// directory, storage pool, bridge, HTTPS listener and client certificate. It needs no init system and can be deleted
// completely.
//
// Start it with `make lab-up`. It keeps running between tests. Its state directory is /var/tmp/homelabops-lab, or
// HOMELABOPS_LAB. Several labs with different directories can run on one machine, also beside an installed Incus. To
// inspect the lab:
//
//	eval "$(go run ./internal/test/lab/cmd/lab env)"   # INCUS_DIR and INCUS_CONF for the incus CLI, HOMELABOPS_* for the provider
//	incus list --all-projects
//
// Tests call Attach, or AttachAlone if they stop or suspend the daemon.
//
// A Cluster has three members and can simulate faults. See AttachCluster, AttachClusterAlone, `lab cluster` and `make
// cluster-up`.
//
// This package uses the incus CLI instead of internal/incus, so that the tests of internal/incus don't depend on the
// code that they check.
package lab
