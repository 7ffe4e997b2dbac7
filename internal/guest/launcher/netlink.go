//go:build linux

package main

import (
	"encoding/binary"
	"iter"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file writes messages for the kernel. A library for that would double the size of the launcher, of which each instance has a copy.

// loopback is the index of that interface.
const loopback = 1

func data(kind uint16, value []byte) []byte { return nested(kind, field(unix.NFTA_DATA_VALUE, value)) }

func text(kind uint16, value string) []byte { return field(kind, []byte(value+"\x00")) }

func number(kind uint16, value int) []byte {
	return field(kind, binary.BigEndian.AppendUint32(nil, uint32(value)))
}

func nested(kind uint16, fields ...[]byte) []byte {
	return field(kind|unix.NLA_F_NESTED, slices.Concat(fields...))
}

func field(kind uint16, value []byte) []byte {
	header, _ := binary.Append(nil, binary.NativeEndian, unix.NlAttr{Len: uint16(unix.SizeofNlAttr + len(value)), Type: kind})
	return slices.Concat(header, value, make([]byte, -len(value)&3))
}

func message(kind uint16, parts ...[]byte) []byte {
	body := slices.Concat(parts...)
	header, _ := binary.Append(nil, binary.NativeEndian,
		unix.NlMsghdr{Len: uint32(unix.SizeofNlMsghdr + len(body)), Type: kind, Flags: unix.NLM_F_REQUEST | unix.NLM_F_CREATE})
	return append(header, body...)
}

// send passes messages to the kernel. That handles them during the call, and answers only if one fails.
func send(protocol int, messages ...[]byte) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, protocol)
	if err != nil {
		return err
	}
	defer unix.Close(fd) //nolint:errcheck // the answer has the result
	if _, err := unix.Write(fd, slices.Concat(messages...)); err != nil {
		return err
	}
	answer := make([]byte, unix.SizeofNlMsghdr+4)
	if n, _ := unix.Read(fd, answer); n == len(answer) {
		return syscall.Errno(-int32(binary.NativeEndian.Uint32(answer[unix.SizeofNlMsghdr:])))
	}
	return nil
}

// dump asks the kernel for a list, and returns the body of each entry.
func dump(protocol int, kind uint16, request []byte) (entries [][]byte, err error) {
	err = dumpEach(protocol, kind, request, func(entry []byte) { entries = append(entries, entry) })
	return entries, err
}

// dumpEach is dump for a long list. The error is unix.EINTR if the list has changed meanwhile.
func dumpEach(protocol int, kind uint16, request []byte, visit func(entry []byte)) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, protocol)
	if err != nil {
		return err
	}
	defer unix.Close(fd) //nolint:errcheck // the answer has the result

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

// eachField yields the kind and the value of each field.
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
			fields = fields[min(size+(-size&3), len(fields)):]
		}
	}
}

// findField returns the value of a field; nil if it is missing.
func findField(fields []byte, kind uint16) []byte {
	for found, value := range eachField(fields) {
		if found == kind {
			return value
		}
	}
	return nil
}
