//go:build linux

package main

import (
	"encoding/binary"
	"iter"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file encodes, sends and decodes netlink messages, with which the launcher configures the kernel's networking. A netlink library would double the
// size of the launcher, and every instance has its own copy.
//
// A message consists of a header and a list of fields, which netlink calls attributes. Each field has a type (kind) and a value, and can be nested.

// loopbackIndex is the index of the loopback interface.
const loopbackIndex = 1

// dataField encodes a constant for an nftables expression.
func dataField(kind uint16, value []byte) []byte {
	return nestedField(kind, field(unix.NFTA_DATA_VALUE, value))
}

func stringField(kind uint16, value string) []byte { return field(kind, []byte(value+"\x00")) }

// numberField encodes a 32-bit number in network byte order, as nftables expects.
func numberField(kind uint16, value int) []byte {
	return field(kind, binary.BigEndian.AppendUint32(nil, uint32(value)))
}

func nestedField(kind uint16, fields ...[]byte) []byte {
	return field(kind|unix.NLA_F_NESTED, slices.Concat(fields...))
}

// field encodes a field, padded to a multiple of four bytes.
func field(kind uint16, value []byte) []byte {
	header, _ := binary.Append(nil, binary.NativeEndian, unix.NlAttr{Len: uint16(unix.SizeofNlAttr + len(value)), Type: kind})
	return slices.Concat(header, value, make([]byte, -len(value)&3))
}

// netlinkMessage encodes a request of the given type.
func netlinkMessage(kind uint16, parts ...[]byte) []byte {
	body := slices.Concat(parts...)
	header, _ := binary.Append(nil, binary.NativeEndian,
		unix.NlMsghdr{Len: uint32(unix.SizeofNlMsghdr + len(body)), Type: kind, Flags: unix.NLM_F_REQUEST | unix.NLM_F_CREATE})
	return append(header, body...)
}

// sendNetlink sends messages to the kernel, and returns the first error that the kernel reports. The kernel handles the messages during the write and
// replies only to those that fail, so a non-blocking read is enough.
func sendNetlink(protocol int, messages ...[]byte) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, protocol)
	if err != nil {
		return err
	}
	defer unix.Close(fd) //nolint:errcheck // the reply reports the result

	if _, err := unix.Write(fd, slices.Concat(messages...)); err != nil {
		return err
	}
	reply := make([]byte, unix.SizeofNlMsghdr+4) // an error reply has the negated errno after its header
	if n, _ := unix.Read(fd, reply); n == len(reply) {
		return syscall.Errno(-int32(binary.NativeEndian.Uint32(reply[unix.SizeofNlMsghdr:])))
	}
	return nil
}

// netlinkList requests a list from the kernel, and returns the body of each entry.
func netlinkList(protocol int, kind uint16, request []byte) (entries [][]byte, err error) {
	err = netlinkListEach(protocol, kind, request, func(entry []byte) { entries = append(entries, entry) })
	return entries, err
}

// netlinkListEach is like netlinkList, but calls visit for each entry instead of collecting them. It returns unix.EINTR if the list changed while it was read.
func netlinkListEach(protocol int, kind uint16, request []byte, visit func(entry []byte)) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, protocol)
	if err != nil {
		return err
	}
	defer unix.Close(fd) //nolint:errcheck // the reply reports the result

	header, _ := binary.Append(nil, binary.NativeEndian,
		unix.NlMsghdr{Len: uint32(unix.SizeofNlMsghdr + len(request)), Type: kind, Flags: unix.NLM_F_REQUEST | unix.NLM_F_DUMP})
	if _, err := unix.Write(fd, append(header, request...)); err != nil {
		return err
	}

	buffer := make([]byte, 8<<10)
	for {
		size, err := unix.Read(fd, buffer)
		if err != nil {
			return err
		}
		messages, err := syscall.ParseNetlinkMessage(buffer[:size])
		if err != nil {
			return err
		}

		for _, m := range messages {
			if m.Header.Flags&unix.NLM_F_DUMP_INTR != 0 {
				return unix.EINTR
			}
			// The list ends with a DONE or an ERROR message, whose body begins with 0 or the negated errno.
			if m.Header.Type != unix.NLMSG_DONE && m.Header.Type != unix.NLMSG_ERROR {
				visit(slices.Clone(m.Data))
			} else if code := int32(binary.NativeEndian.Uint32(m.Data)); code != 0 {
				return syscall.Errno(-code)
			} else {
				return nil
			}
		}
	}
}

// eachField iterates over encoded fields, and yields the type and the value of each.
func eachField(fields []byte) iter.Seq2[uint16, []byte] {
	return func(yield func(uint16, []byte) bool) {
		for len(fields) >= unix.SizeofNlAttr {
			size := int(binary.NativeEndian.Uint16(fields))
			if size < unix.SizeofNlAttr || size > len(fields) {
				return
			}
			if !yield(binary.NativeEndian.Uint16(fields[2:])&^unix.NLA_F_NESTED, fields[unix.SizeofNlAttr:size]) {
				return
			}
			fields = fields[min(size+(-size&3), len(fields)):] // skips the padding to a multiple of four
		}
	}
}

// findField returns the value of the first field of the given type, or nil if there is none.
func findField(fields []byte, kind uint16) []byte {
	for found, value := range eachField(fields) {
		if found == kind {
			return value
		}
	}
	return nil
}
