//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"text/template"
	"time"

	"golang.org/x/sync/errgroup"
)

// clusterTimeout limits how long a cluster may take to start or to be repaired. Both usually take less than 15 s.
const clusterTimeout = 3 * time.Minute

// ClusterUp starts the cluster in dir and returns it. Progress is written to log.
//
// If the cluster is already running, ClusterUp repairs its members, and removes added members and leftovers of killed
// tests. It skips this while a test uses the cluster.
//
// If an earlier start was interrupted, or this machine was restarted, ClusterUp deletes the old cluster and creates a new one.
func ClusterUp(ctx context.Context, dir string, log io.Writer) (*Cluster, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("the cluster needs root to create namespaces, bridges and containers")
	}
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	held, err := lock(ctx, state(dir).lock(), exclusive)
	if err != nil {
		return nil, fmt.Errorf("start cluster: %w", err)
	}
	defer held.unlock()

	found, err := openCluster(dir)
	switch {
	case err == nil:
		return found, found.tidy(ctx, log)
	case errors.Is(err, errNoRecord), errors.Is(err, errIncomplete):
		if err := clusterDown(ctx, dir); err != nil {
			return nil, fmt.Errorf("delete leftovers of an earlier cluster: %w", err)
		}
	default:
		return nil, err
	}

	created, err := formCluster(ctx, dir, log)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start cluster: %w", err), clusterDown(context.WithoutCancel(ctx), dir))
	}
	return created, nil
}

// tidy restores the initial state of a running cluster. It does nothing while a test uses the cluster, because the test
// may have caused faults on purpose.
func (c *Cluster) tidy(ctx context.Context, log io.Writer) error {
	use, err := tryLock(c.lab.state.use(), exclusive)
	if errors.Is(err, errHeld) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("tidy cluster: %w", err)
	}
	defer use.unlock()
	if err := c.checkMembers(); err != nil {
		fmt.Fprintf(log, "%v: repairing it\n", err)
	}
	if err := c.startDHCP(ctx); err != nil {
		return err
	}
	if err := c.repair(ctx); err != nil {
		return err
	}
	if err := c.lab.sweepLocked(ctx, log); err != nil {
		return err
	}
	return c.removeAdded(ctx, log)
}

func formCluster(ctx context.Context, dir string, log io.Writer) (*Cluster, error) {
	s := clusterState(dir)
	for _, directory := range []string{dir, s.members(), s.namespaces()} {
		if err := os.MkdirAll(directory, 0o711); err != nil {
			return nil, fmt.Errorf("create state directory: %w", err)
		}
	}
	if err := makeClientCertificate(state(dir).clientCertificate(), state(dir).clientKey()); err != nil {
		return nil, err
	}
	cluster, err := reserveNetwork(ctx, dir)
	if err != nil {
		return nil, err
	}
	for _, member := range cluster.Members() {
		if err := member.isolate(ctx); err != nil {
			return nil, err
		}
	}
	// Start the other daemons while the first one forms the cluster.
	group, startCtx := errgroup.WithContext(ctx)
	for _, member := range cluster.Members()[1:] {
		group.Go(func() error { return member.Server.Start(startCtx) })
	}
	err = cluster.bootstrap(ctx, log)
	if err := errors.Join(err, group.Wait()); err != nil {
		return nil, err
	}
	for _, member := range cluster.Members()[1:] {
		if err := cluster.joinDaemon(ctx, member); err != nil {
			return nil, err
		}
	}
	if err := cluster.makeGroups(ctx); err != nil {
		return nil, err
	}
	if err := cluster.await(ctx); err != nil {
		return nil, err
	}
	if err := cluster.readCertificates(); err != nil {
		return nil, err
	}
	cluster.record.Complete = true
	return cluster, s.writeRecord(cluster.record)
}

// reserveNetwork chooses the cluster's subnet and creates its bridges on this machine. It holds a lock meanwhile, so
// that no other lab chooses the same subnet.
func reserveNetwork(ctx context.Context, dir string) (*Cluster, error) {
	s := clusterState(dir)
	addresses, err := lock(ctx, addressLock, exclusive)
	if err != nil {
		return nil, err
	}
	defer addresses.unlock()
	subnet, err := freeSubnet(ctx)
	if err != nil {
		return nil, err
	}
	record := ClusterRecord{Subnet: subnet, PoolDriver: "btrfs"}
	for i, name := range FoundingMembers {
		record.Members = append(record.Members, MemberRecord{Name: name, Slot: i + 1})
	}
	if err := s.writeRecord(record); err != nil {
		return nil, err
	}
	cluster := newCluster(dir, record)
	if err := cluster.makeNetwork(ctx); err != nil {
		return nil, err
	}
	return cluster, s.bindNamespaces(ctx)
}

// bindNamespaces turns the directory that holds the namespace files into a private mount. Otherwise the kernel refuses to
// bind-mount a mount namespace there.
func (s clusterState) bindNamespaces(ctx context.Context) error {
	if err := shell(ctx, "mount", "--bind", s.namespaces(), s.namespaces()); err != nil {
		return err
	}
	return shell(ctx, "mount", "--make-private", s.namespaces())
}

// foundingPreseed configures the first member before its storage pool exists, and foundedPreseed afterwards. For dns.mode,
// see networkPreseed.
var (
	foundingPreseed = template.Must(template.New("founding").Parse(`
config:
  core.https_address: {{.Address}}
  images.auto_update_interval: "0"
networks:
- name: {{.Bridge}}
  type: bridge
  config:
    ipv4.address: none
    ipv6.address: none
    bridge.external_interfaces: eth1
    dns.mode: none
`))
	foundedPreseed = template.Must(template.New("founded").Parse(`
profiles:
- name: default
  devices:
    root: {type: disk, path: /, pool: {{.Pool}}}
    eth0: {type: nic, name: eth0, network: {{.Bridge}}}
cluster:
  enabled: true
  server_name: ` + FoundingMembers[0] + `
`))
)

// bootstrap creates the cluster with only the first member.
func (c *Cluster) bootstrap(ctx context.Context, log io.Writer) error {
	first := c.lab
	if err := first.server.Start(ctx); err != nil {
		return err
	}
	if err := first.preseed(ctx, foundingPreseed); err != nil {
		return err
	}
	if err := first.makePool(ctx); err != nil {
		return err
	}
	if first.record.PoolDriver != "btrfs" {
		fmt.Fprintf(log, "using the slower storage driver %s, because btrfs isn't possible: %s\n", first.record.PoolDriver, first.record.PoolReason)
	}
	if err := first.preseed(ctx, foundedPreseed); err != nil {
		return err
	}
	// 11 s is the lowest offline_threshold that Incus accepts. Images are stored on one member instead of three, so that
	// the other members must copy them before use, as in larger clusters.
	if _, err := first.server.Run(ctx, "config", "set", "cluster.offline_threshold=11", "cluster.images_minimal_replica=1"); err != nil {
		return err
	}
	if _, err := first.server.Run(ctx, "config", "trust", "add-certificate", first.state.clientCertificate(), "--name", "lab"); err != nil {
		return err
	}
	version, err := first.server.Run(ctx, "query", "/1.0", "--raw")
	if err != nil {
		return err
	}
	size, err := poolSize(string(c.state))
	if err != nil {
		return err
	}
	c.record.IncusVersion = serverVersion(version)
	c.record.PoolDriver, c.record.PoolReason, c.record.PoolSize = first.record.PoolDriver, first.record.PoolReason, size
	return nil
}

// makeGroups creates the cluster groups that tests use for placement.
func (c *Cluster) makeGroups(ctx context.Context) error {
	for _, group := range []string{"web", "manager"} {
		if _, err := c.lab.server.Run(ctx, "cluster", "group", "create", group); err != nil {
			return err
		}
	}
	for _, member := range [][2]string{{FoundingMembers[0], "web"}, {FoundingMembers[0], "manager"}, {FoundingMembers[1], "web"}} {
		if _, err := c.lab.server.Run(ctx, "cluster", "group", "add", member[0], member[1]); err != nil {
			return err
		}
	}
	return nil
}
