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

// This file implements the TCP and HTTP probes of the watcher, the background process that runs the health checks inside an instance. They must give the
// same results as the probes in package renderer/probe, which the provider runs during a rollout.

// ownAddresses returns the addresses at which clients can reach the instance, starting with the address of eth0.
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

// probeTCP returns nil if the port is open on one of the instance's own addresses. It inspects the kernel's socket list instead of connecting, because
// databases log every connection that doesn't log in. It connects only if that list is unavailable.
func probeTCP(ctx context.Context, own []netip.Addr, port int) error {
	listeners, err := readSockets(stateListening)
	if err != nil {
		conn, err := dial(ctx, own, port)
		if err != nil {
			return err
		}
		return conn.Close()
	}

	listeners = slices.DeleteFunc(listeners, func(s socket) bool { return s.localPort != port })
	isReachable := func(s socket) bool { return s.localAddress.IsUnspecified() || slices.Contains(own, s.localAddress) }
	switch {
	case len(listeners) == 0:
		return fmt.Errorf("nothing listens on port %d", port)
	case !slices.ContainsFunc(listeners, isReachable):
		return fmt.Errorf("port %d is open only on %s, which clients don't reach", port, listeners[0].localAddress)
	}
	return nil
}

// dial connects to the port on the first address that accepts. If none does, it returns the first error.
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

// probeHTTP sends a GET request, and returns nil if the response is complete and has an accepted status. It doesn't use net/http, which is larger than the
// whole launcher.
func probeHTTP(ctx context.Context, own []netip.Addr, request launcher.HTTPGet) error {
	if request.Loopback {
		own = []netip.Addr{netip.MustParseAddr("127.0.0.1")}
	}
	conn, err := dial(ctx, own, request.Port)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	host := cmp.Or(request.Host, conn.RemoteAddr().String())
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: homelabops-health\r\nConnection: close\r\n\r\n", request.Target, host)

	input := bufio.NewReader(io.LimitReader(conn, maxProbeOutput))
	header := readResponseHeader(input)
	for header.status >= 100 && header.status < 200 { // an interim response
		header = readResponseHeader(input)
	}
	if header.status == 0 {
		return fmt.Errorf("GET %s got no answer", request.Target)
	}

	_ = conn.SetReadDeadline(time.Now().Add(launcher.BodyLimit))
	err = header.discardBody(input) // only io.EOF fails the probe; a body that is merely slow runs into the deadline, and is accepted
	_ = conn.SetReadDeadline(time.Now().Add(shortDelay))
	_, _ = io.Copy(io.Discard, input) // read the rest, because servers log a client that disconnects early

	switch {
	case errors.Is(err, io.EOF):
		return fmt.Errorf("GET %s got the status %d, but the connection broke before the end of the response", request.Target, header.status)
	case !request.Accepts(header.status):
		return fmt.Errorf("GET %s got the status %d", request.Target, header.status)
	}
	return nil
}

// responseHeader holds what the probe needs from the status line and the headers of a response.
type responseHeader struct {
	status    int   // 0 if the header is incomplete or invalid
	length    int64 // Content-Length, or 0 if there is none
	isChunked bool
}

func readResponseHeader(input *bufio.Reader) responseHeader {
	line, _ := input.ReadString('\n')
	h := responseHeader{status: parseHTTPStatus(line)}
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
	return responseHeader{}
}

// discardBody reads up to launcher.MaxBody bytes of the body. It returns io.EOF if the body is cut off before that.
func (h responseHeader) discardBody(input *bufio.Reader) error {
	if hasNoBody := h.status == 204 || h.status == 304; hasNoBody {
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
