//go:build linux

package lab

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"time"
)

// NetworkNamespace returns the path of the member's network namespace.
func (m Member) NetworkNamespace() string { return m.networkNamespace() }

// Transfer sends the given number of megabytes over one TCP connection, and returns how long that took. from and to are the paths of the
// sender's and the receiver's network namespaces, and address is the receiver's IP address.
func Transfer(ctx context.Context, from, to string, address netip.Addr, megabytes int) (time.Duration, error) {
	listener, err := openIn(to, func() (net.Listener, error) { return net.Listen("tcp", netip.AddrPortFrom(address, 0).String()) })
	if err != nil {
		return 0, err
	}
	defer listener.Close()
	sender, err := dialIn(ctx, from, "tcp", listener.Addr().String())
	if err != nil {
		return 0, err
	}
	defer sender.Close() //nolint:errcheck // by then, all data has arrived or Transfer has failed
	receiver, err := listener.Accept()
	if err != nil {
		return 0, err
	}
	defer receiver.Close() //nolint:errcheck // it was only read

	began := time.Now()
	if err := errors.Join(sender.SetDeadline(began.Add(2*time.Minute)), receiver.SetDeadline(began.Add(2*time.Minute))); err != nil {
		return 0, err
	}

	const megabyte = 1_000_000
	sent := make(chan error, 1)
	go func() {
		var err error
		for n, block := 0, make([]byte, megabyte); n < megabytes && err == nil; n++ {
			_, err = sender.Write(block)
		}
		sent <- err
	}()
	for n, block := 0, make([]byte, megabyte); n < megabytes && err == nil; n++ {
		_, err = io.ReadFull(receiver, block)
	}
	return time.Since(began), errors.Join(err, <-sent)
}
