// Package sockets reads the kernel's tables of the sockets of an instance; see proc_net_tcp.rst in its documentation.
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

// Some states.
const (
	Established State = "01"
	Bound       State = "07" // UDP without a peer
	Listening   State = "0A"
)

// Socket is a line of a table.
type Socket struct {
	Local, Remote netip.AddrPort
	State         State
}

// Files reads files of instances.
type Files interface {
	ReadInstanceFiles(ctx context.Context, instance string, paths ...string) ([]byte, error)
}

// ReadTables returns the tables for TCP, followed by further files of /proc/1/net.
func ReadTables(ctx context.Context, files Files, instance string, further ...string) ([]byte, error) {
	var paths []string
	for _, name := range append([]string{"tcp", "tcp6"}, further...) {
		paths = append(paths, "/proc/1/net/"+name)
	}

	tables, err := files.ReadInstanceFiles(ctx, instance, paths...)
	if err == nil && !bytes.Contains(tables, []byte("local_address")) { // the header of a table
		return nil, errors.New("the instance returned no list of TCP connections")
	}
	return tables, err
}

// Parse skips each line that is no socket.
func Parse(tables []byte) (all []Socket) {
	for line := range strings.Lines(string(tables)) {
		fields := strings.Fields(line)
		if len(fields) < 4 {
			continue
		}

		local, isSocket := parseEnd(fields[1])
		remote, _ := parseEnd(fields[2])
		if isSocket {
			all = append(all, Socket{Local: local, Remote: remote, State: State(fields[3])})
		}
	}
	return all
}

// parseEnd reads "0100007F:0050" as 127.0.0.1:80. The kernel prints 4-byte words in host byte order, which is assumed to be little-endian.
func parseEnd(text string) (netip.AddrPort, bool) {
	address, port, _ := strings.Cut(text, ":")
	raw, err := hex.DecodeString(address)
	number, wrong := strconv.ParseUint(port, 16, 16)
	if err != nil || wrong != nil || len(raw)%4 != 0 {
		return netip.AddrPort{}, false
	}

	for n := 0; n < len(raw); n += 4 {
		binary.LittleEndian.PutUint32(raw[n:], binary.BigEndian.Uint32(raw[n:]))
	}
	ip, ok := netip.AddrFromSlice(raw)
	return netip.AddrPortFrom(ip.Unmap(), uint16(number)), ok
}

// Ports are numbers by protocol.
type Ports struct{ TCP, UDP []int }

// Open returns the sorted ports at which other machines reach an instance.
func Open(ctx context.Context, files Files, instance string) (Ports, error) {
	tables, err := ReadTables(ctx, files, instance, "udp", "udp6")
	if err != nil {
		return Ports{}, err
	}

	all := Parse(tables)
	return Ports{TCP: portsIn(Listening, all), UDP: portsIn(Bound, all)}, nil
}

func portsIn(state State, all []Socket) (ports []int) {
	for _, s := range all {
		if s.State == state && !s.Local.Addr().IsLoopback() {
			ports = append(ports, int(s.Local.Port()))
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}
