//go:build linux

package lab

import (
	"fmt"
	"os"
	"path/filepath"
)

// EnvState is the environment variable with the lab's state directory.
const EnvState = "HOMELABOPS_LAB"

// defaultState is the state directory if EnvState isn't set. It isn't below /tmp, which is often a small file system in
// memory or cleaned regularly.
const defaultState = "/var/tmp/homelabops-lab"

// StateDir returns the state directory of the lab.
func StateDir() string {
	if dir := os.Getenv(EnvState); dir != "" {
		return filepath.Clean(dir)
	}
	return defaultState
}

// state is a lab's state directory. Its methods return the paths of the files in it.
type state string

func (s state) record() string            { return filepath.Join(string(s), "lab.json") }
func (s state) daemon() string            { return filepath.Join(string(s), "incus") }
func (s state) cli() string               { return filepath.Join(string(s), "cli") }
func (s state) clientCertificate() string { return filepath.Join(string(s), "client.crt") }
func (s state) clientKey() string         { return filepath.Join(string(s), "client.key") }
func (s state) use() string               { return filepath.Join(string(s), "use") }
func (s state) useGate() string           { return filepath.Join(string(s), "use-gate") }
func (s state) images() string            { return filepath.Join(string(s), "images") }
func (s state) numbers() string           { return filepath.Join(string(s), "numbers") }
func (s state) forward(i int) string      { return filepath.Join(string(s), fmt.Sprintf("forward-%d", i)) }

// lock returns the path of the file that is locked while a lab is started or deleted. It is outside the state
// directory, which Down deletes.
func (s state) lock() string { return string(s) + ".lock" }

// Record contains the settings of a lab. It is written before the network and the storage pool are created, so that an
// interrupted start can be cleaned up, and again after the start.
type Record struct {
	Complete     bool   `json:"complete"`      // false if the start was interrupted
	Address      string `json:"address"`       // host:port of the HTTPS listener
	Bridge       string `json:"bridge"`        // name of the interface and of the Incus network
	Subnet       Subnet `json:"subnet"`        // address ranges, see Subnet
	Pool         string `json:"pool"`          // storage pool
	PoolDriver   string `json:"pool_driver"`   // btrfs, or dir if btrfs isn't possible
	PoolReason   string `json:"pool_reason"`   // why the driver isn't btrfs
	IncusVersion string `json:"incus_version"` // of the daemon that created the lab
	Emulated     bool   `json:"emulated"`      // the daemon runs in the emulated server; see Host
}

func (s state) readRecord() (Record, error)     { return readRecord[Record](s.record()) }
func (s state) writeRecord(record Record) error { return writeRecord(s.record(), record) }
