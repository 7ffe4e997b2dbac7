// Package sockets lists the sockets of an instance by parsing the kernel's tables in /proc/net. The format is described in proc_net_tcp.rst in the
// Linux documentation.
package sockets

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// State is a socket's state in the notation of the tables.
type State string

// The values of State that callers need.
const (
	Established State = "01"
	Bound       State = "07" // a UDP socket that is not connected to a peer
	Listening   State = "0A"
)

// Socket is one line of a socket table.
type Socket struct {
	Local, Remote netip.AddrPort
	State         State
}

// Files reads files of instances.
type Files interface {
	ReadInstanceFiles(ctx context.Context, instance string, paths ...string) ([]byte, error)
}

// ReadTables returns the instance's TCP tables for IPv4 and IPv6, followed by the content of the extra files, which are names in /proc/1/net.
func ReadTables(ctx context.Context, files Files, instance string, extra ...string) ([]byte, error) {
	var paths []string
	for _, name := range append([]string{"tcp", "tcp6"}, extra...) {
		paths = append(paths, "/proc/1/net/"+name)
	}

	tables, err := files.ReadInstanceFiles(ctx, instance, paths...)
	if err == nil && !bytes.Contains(tables, []byte("local_address")) { // the header of a table
		return nil, errors.New("the instance returned no list of TCP connections")
	}
	return tables, err
}

// Parse returns the sockets in the result of ReadTables. It skips headers, and any other lines that don't describe a socket.
func Parse(tables []byte) (all []Socket) {
	for line := range strings.Lines(string(tables)) {
		fields := strings.Fields(line)
		if len(fields) < 4 {
			continue
		}

		local, isSocket := parseEndpoint(fields[1])
		remote, _ := parseEndpoint(fields[2])
		if isSocket {
			all = append(all, Socket{Local: local, Remote: remote, State: State(fields[3])})
		}
	}
	return all
}

// parseEndpoint parses an address such as "0100007F:0050", which means 127.0.0.1:80. The kernel prints the address as 4-byte words in host byte
// order, which is assumed to be little-endian.
func parseEndpoint(text string) (netip.AddrPort, bool) {
	address, port, _ := strings.Cut(text, ":")
	raw, err := hex.DecodeString(address)
	number, portErr := strconv.ParseUint(port, 16, 16)
	if err != nil || portErr != nil || len(raw)%4 != 0 {
		return netip.AddrPort{}, false
	}

	for n := 0; n < len(raw); n += 4 {
		binary.LittleEndian.PutUint32(raw[n:], binary.BigEndian.Uint32(raw[n:]))
	}
	ip, ok := netip.AddrFromSlice(raw)
	return netip.AddrPortFrom(ip.Unmap(), uint16(number)), ok
}

// Ports holds port numbers for each protocol.
type Ports struct{ TCP, UDP []int }

// Open returns the ports on which an instance listens, sorted. It leaves out ports on loopback addresses, which other hosts can't reach.
func Open(ctx context.Context, files Files, instance string) (Ports, error) {
	tables, err := ReadTables(ctx, files, instance, "udp", "udp6")
	if err != nil {
		return Ports{}, err
	}

	all := Parse(tables)
	return Ports{TCP: nonLoopbackPorts(Listening, all), UDP: nonLoopbackPorts(Bound, all)}, nil
}

func nonLoopbackPorts(state State, all []Socket) (ports []int) {
	for _, s := range all {
		if s.State == state && !s.Local.Addr().IsLoopback() {
			ports = append(ports, int(s.Local.Port()))
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}
