//go:build linux

package lab

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// EnvCluster is the environment variable with the cluster's state directory.
const EnvCluster = "HOMELABOPS_CLUSTER"

// defaultCluster is the state directory if EnvCluster isn't set. For why it isn't below /tmp, see defaultState.
const defaultCluster = "/var/tmp/homelabops-cluster"

// ClusterDir returns the state directory of the cluster.
func ClusterDir() string {
	if dir := os.Getenv(EnvCluster); dir != "" {
		return filepath.Clean(dir)
	}
	return defaultCluster
}

// ClusterRecord contains the settings of a cluster. It is written before the cluster is created, so that an
// interrupted start can be cleaned up.
type ClusterRecord struct {
	Complete     bool           `json:"complete"`      // false if the start was interrupted
	Subnet       Subnet         `json:"subnet"`        // address ranges, see Subnet
	Members      []MemberRecord `json:"members"`       // the founding members, then the added ones
	PoolDriver   string         `json:"pool_driver"`   // btrfs, or dir if btrfs isn't possible
	PoolReason   string         `json:"pool_reason"`   // why the driver isn't btrfs
	PoolSize     int            `json:"pool_size"`     // size of each member's loop file, in GiB
	IncusVersion string         `json:"incus_version"` // version that created the cluster
}

// MemberRecord is one member. Its addresses and interface names are derived from its slot, a unique number starting at
// 1.
type MemberRecord struct {
	Name string `json:"name"`
	Slot int    `json:"slot"`
}

// clusterState is a cluster's state directory. Its methods return the paths of files that only clusters have. For files that
// standalone labs also have, such as the client certificate, see the type named state.
type clusterState string

func (s clusterState) record() string         { return filepath.Join(string(s), "cluster.json") }
func (s clusterState) namespaces() string     { return filepath.Join(string(s), "ns") }
func (s clusterState) leases() string         { return filepath.Join(string(s), "dnsmasq.leases") }
func (s clusterState) dhcpOutput() string     { return filepath.Join(string(s), "dnsmasq.out") }
func (s clusterState) member(n string) string { return filepath.Join(string(s), "members", n) }
func (s clusterState) members() string        { return filepath.Join(string(s), "members") }

// tag returns the prefix of the cluster's interface names, a hash of the directory. It is unique, and can be computed even if
// the record is lost. It is short, because interface names have at most 15 characters.
func (s clusterState) tag() string {
	return fmt.Sprintf("hlc%x", sha256.Sum256([]byte(s)))[:9]
}

// traffic returns the name of the bridge that connects the members. workload returns the name of the bridge for
// instances.
func (s clusterState) traffic() string  { return s.tag() + "-m" }
func (s clusterState) workload() string { return s.tag() + "-i" }

func (s clusterState) readRecord() (ClusterRecord, error) {
	return readRecord[ClusterRecord](s.record())
}

func (s clusterState) writeRecord(record ClusterRecord) error { return writeRecord(s.record(), record) }

// interfaces returns the names of all interfaces of the cluster on this machine.
func (s clusterState) interfaces() ([]string, error) {
	entries, err := os.ReadDir("/sys/class/net")
	if err != nil {
		return nil, fmt.Errorf("list network interfaces: %w", err)
	}
	var names []string
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), s.tag()+"-") {
			names = append(names, entry.Name())
		}
	}
	return names, nil
}
