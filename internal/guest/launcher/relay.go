//go:build linux

package main

import (
	"cmp"
	"io"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file is part of the network helper. It forwards loopback ports to other services, so that the program can reach those services at localhost.

// startRelay forwards a range of local ports in the background. The target's name is resolved again for each client, because the target service may start
// later.
func startRelay(p launcher.LocalPort) {
	addresses := []string{cmp.Or(p.Address, "127.0.0.1")}
	if addresses[0] == "127.0.0.1" { // some programs try only the first address that localhost resolves to
		addresses = append(addresses, "::1")
	}
	serve := relayTCP
	if p.Protocol == "udp" {
		serve = relayUDP
	}

	for n := range p.Count {
		for _, address := range addresses {
			from := net.JoinHostPort(address, strconv.Itoa(p.Listen+n))
			if err := serve(from, net.JoinHostPort(p.Host, strconv.Itoa(p.Target+n))); address != "::1" { // the server may lack IPv6
				warnOnError("listen on "+from, err)
			}
		}
	}
}

// relayTCP listens on from, and forwards each connection to the address to in the background.
func relayTCP(from, to string) error {
	listener, err := net.Listen("tcp", from)
	if err != nil {
		return err
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil { // such as too many open files
				time.Sleep(shortDelay)
				continue
			}
			go relayConnection(client.(*net.TCPConn), to)
		}
	}()
	return nil
}

func relayConnection(client *net.TCPConn, to string) {
	defer func() { _ = client.Close() }()
	conn, err := net.DialTimeout("tcp4", to, 10*time.Second)
	if err != nil {
		_ = client.SetLinger(0) // close with a reset, which comes closest to "connection refused"
		return
	}
	server := conn.(*net.TCPConn)
	defer func() { _ = server.Close() }()

	pipe := func(to, from *net.TCPConn) {
		_, _ = io.Copy(to, from)
		_ = to.CloseWrite()
	}
	var directions sync.WaitGroup
	directions.Go(func() { pipe(server, client) })
	pipe(client, server)
	directions.Wait()
}

const (
	maxPacket = 64 << 10
	// udpIdleTimeout is how long a UDP client can still receive replies after its last packet.
	udpIdleTimeout = 2 * time.Minute
)

// relayUDP listens on from, and forwards packets to the address to in the background. Each client gets its own outgoing socket, so that replies can be
// matched to the client.
func relayUDP(from, to string) error {
	listener, err := net.ListenPacket("udp", from)
	if err != nil {
		return err
	}

	var servers sync.Map // the outgoing sockets, keyed by client address
	forwardReplies := func(client net.Addr, server net.Conn) {
		packet := make([]byte, maxPacket)
		for n, err := server.Read(packet); err == nil; n, err = server.Read(packet) {
			_, _ = listener.WriteTo(packet[:n], client)
		}
		servers.Delete(client.String())
		_ = server.Close()
	}

	go func() {
		packet := make([]byte, maxPacket)
		for n, client, err := listener.ReadFrom(packet); err == nil; n, client, err = listener.ReadFrom(packet) {
			found, _ := servers.Load(client.String())
			server, known := found.(net.Conn)
			if !known {
				server, err = net.Dial("udp4", to)
				if err != nil {
					continue
				}
				servers.Store(client.String(), server)
				go forwardReplies(client, server)
			}
			_ = server.SetReadDeadline(time.Now().Add(udpIdleTimeout))
			_, _ = server.Write(packet[:n])
		}
	}()
	return nil
}
