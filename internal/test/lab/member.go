//go:build linux

package lab

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Member is one server of a cluster.
type Member struct {
	Name   string
	Server Server

	slot   int
	state  clusterState
	subnet Subnet
}

// Condition describes whether a member's daemon is running and reachable.
type Condition string

const (
	// Healthy means that the daemon's process is running and reachable. Its API may not be ready yet.
	Healthy Condition = "healthy"
	// Dead means that the daemon isn't running.
	Dead Condition = "dead"
	// Frozen means that the daemon is suspended.
	Frozen Condition = "frozen"
	// CutOff means that the other members can't reach the member.
	CutOff Condition = "cut off"
)

func newMember(s clusterState, subnet Subnet, record MemberRecord) Member {
	directory := s.member(record.Name)
	member := Member{Name: record.Name, slot: record.Slot, state: s, subnet: subnet}
	member.Server = Server{
		Dir: filepath.Join(directory, "incus"), Log: filepath.Join(directory, "incusd.log"), CLI: state(s).cli(),
		Prefix: []string{"nsenter", "--mount=" + member.mountNamespace(), "--net=" + member.networkNamespace(), "--"},
	}
	return member
}

func (m Member) directory() string { return m.state.member(m.Name) }

// mountNamespace and networkNamespace return the files on which the namespaces are mounted. These mounts keep the
// namespaces when the daemon ends.
func (m Member) mountNamespace() string   { return filepath.Join(m.state.namespaces(), m.Name+".mnt") }
func (m Member) networkNamespace() string { return filepath.Join(m.state.namespaces(), m.Name+".net") }

// trafficLink and workloadLink return the host-side names of the member's veth pairs. trafficLink (eth0 inside the member) carries
// traffic between members. workloadLink (eth1) carries the traffic of instances.
func (m Member) trafficLink() string  { return fmt.Sprintf("%s-m%d", m.state.tag(), m.slot) }
func (m Member) workloadLink() string { return fmt.Sprintf("%s-i%d", m.state.tag(), m.slot) }

// IP returns the member's address for the API and the other members.
func (m Member) IP() netip.Addr { return m.subnet.address(0, byte(10+m.slot)) }

func (m Member) listen() string { return netip.AddrPortFrom(m.IP(), 8443).String() }

// Condition returns the member's current condition.
func (m Member) Condition() Condition {
	pid := m.Server.Pid()
	switch {
	case pid == 0:
		return Dead
	case stopped(pid):
		return Frozen
	case !linkUp(m.trafficLink()):
		return CutOff
	default:
		return Healthy
	}
}

// stopped reports whether the process is suspended by SIGSTOP.
func stopped(pid int) bool {
	status, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "status"))
	return err == nil && strings.Contains(string(status), "\nState:\tT")
}

func linkUp(name string) bool {
	const up = 1 // IFF_UP, from netdevice(7)
	text, err := os.ReadFile(filepath.Join("/sys/class/net", name, "flags"))
	if err != nil {
		return false
	}
	flags, err := strconv.ParseUint(strings.TrimSpace(string(text)), 0, 32)
	return err == nil && flags&up != 0
}

// PoolFolder returns a path to a pool of a running member, which only its mount namespace has.
func (m Member) PoolFolder(pool string) string {
	return filepath.Join("/proc", strconv.Itoa(m.Server.Pid()), "root", m.Server.Dir, "storage-pools", pool)
}
