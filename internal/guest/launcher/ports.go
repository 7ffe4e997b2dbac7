//go:build linux

package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file has the probes of ports. They must agree with those of the health gate, in renderer/probe.

// ownAddresses returns the addresses at which clients reach the instance, that of eth0 first.
func ownAddresses() (all []netip.Addr) {
	if first := addressOf("eth0").Addr(); first.IsValid() {
		all = append(all, first)
	}

	for _, address := range globalAddresses() {
		if !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all
}

// listens looks at the sockets, because databases log each connection that doesn't log in. It connects only if the kernel doesn't list them.
func listens(ctx context.Context, own []netip.Addr, port int) error {
	listeners, err := readSockets(listening)
	if err != nil {
		conn, err := dial(ctx, own, port)
		if err != nil {
			return err
		}
		return conn.Close()
	}

	listeners = slices.DeleteFunc(listeners, func(s socket) bool { return s.port != port })
	switch {
	case len(listeners) == 0:
		return fmt.Errorf("nothing listens on port %d", port)
	case !slices.ContainsFunc(listeners, func(s socket) bool { return s.address.IsUnspecified() || slices.Contains(own, s.address) }):
		return fmt.Errorf("port %d is open only on %s, which clients don't reach", port, listeners[0].address)
	}
	return nil
}

func dial(ctx context.Context, addresses []netip.Addr, port int) (net.Conn, error) {
	var first error
	for _, address := range addresses {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", netip.AddrPortFrom(address, uint16(port)).String())
		if err == nil {
			return conn, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, cmp.Or(first, errors.New("the instance has no address"))
}

// get sends a request without net/http, which is larger than the launcher.
func get(ctx context.Context, own []netip.Addr, r launcher.HTTPGet) error {
	if r.Loopback {
		own = []netip.Addr{netip.MustParseAddr("127.0.0.1")}
	}
	conn, err := dial(ctx, own, r.Port)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	host := cmp.Or(r.Host, conn.RemoteAddr().String())
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: homelabops-health\r\nConnection: close\r\n\r\n", r.Target, host)

	input := bufio.NewReader(io.LimitReader(conn, maxOutput))
	h := readHead(input)
	for h.status >= 100 && h.status < 200 { // an interim response
		h = readHead(input)
	}
	if h.status == 0 {
		return fmt.Errorf("GET %s got no answer", r.Target)
	}

	_ = conn.SetReadDeadline(time.Now().Add(launcher.BodyLimit))
	err = h.readBody(input)
	_ = conn.SetReadDeadline(time.Now().Add(pause))
	_, _ = io.Copy(io.Discard, input) // servers log a client that leaves early

	switch {
	case errors.Is(err, io.EOF):
		return fmt.Errorf("GET %s got the status %d, but the connection broke before the end of the response", r.Target, h.status)
	case !r.Accepts(h.status):
		return fmt.Errorf("GET %s got the status %d", r.Target, h.status)
	}
	return nil
}

// head is the part of a response before its body.
type head struct {
	status    int   // 0 unless the head is complete
	length    int64 // of the body; 0 if it isn't given
	isChunked bool
}

func readHead(input *bufio.Reader) head {
	line, _ := input.ReadString('\n')
	h := head{status: statusOf(line)}
	for h.status != 0 {
		line, err := input.ReadString('\n')
		if err != nil {
			break
		}

		name, value, _ := strings.Cut(strings.ToLower(strings.TrimSpace(line)), ":")
		switch name {
		case "":
			return h
		case "content-length":
			h.length, _ = strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		case "transfer-encoding":
			h.isChunked = strings.Contains(value, "chunked")
		}
	}
	return head{}
}

// readBody reads up to launcher.MaxBody. It returns io.EOF if the body is cut off before that.
func (h head) readBody(input *bufio.Reader) error {
	if hasNone := h.status == 204 || h.status == 304; hasNone {
		return nil
	}
	if !h.isChunked {
		_, err := io.CopyN(io.Discard, input, min(h.length, launcher.MaxBody))
		return err
	}

	for left := int64(launcher.MaxBody); left > 0; {
		line, err := input.ReadString('\n')
		var size int64
		_, _ = fmt.Sscanf(line, "%x", &size)
		if err != nil || size <= 0 {
			return err
		}

		if _, err := io.CopyN(io.Discard, input, min(size+int64(len("\r\n")), left)); err != nil {
			return err
		}
		left -= size
	}
	return nil
}
