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

// relay passes on what arrives at some ports. It looks up the host for each client, because that service may start later.
func relay(p launcher.LocalPort) {
	addresses := []string{cmp.Or(p.Address, "127.0.0.1")}
	if addresses[0] == "127.0.0.1" { // some programs try only the first address of localhost
		addresses = append(addresses, "::1")
	}
	serve := relayStreams
	if p.Protocol == "udp" {
		serve = relayPackets
	}
	for n := range p.Count {
		for _, address := range addresses {
			from := net.JoinHostPort(address, strconv.Itoa(p.Listen+n))
			if err := serve(from, net.JoinHostPort(p.Host, strconv.Itoa(p.Target+n))); address != "::1" { // the server may lack IPv6
				note("listen on "+from, err)
			}
		}
	}
}

func relayStreams(from, to string) error {
	listener, err := net.Listen("tcp", from)
	if err != nil {
		return err
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil { // too many open files
				time.Sleep(pause)
				continue
			}
			go relayStream(client.(*net.TCPConn), to)
		}
	}()
	return nil
}

func relayStream(client *net.TCPConn, to string) {
	defer func() { _ = client.Close() }()
	conn, err := net.DialTimeout("tcp4", to, 10*time.Second)
	if err != nil {
		_ = client.SetLinger(0) // a reset is closest to a refusal
		return
	}
	server := conn.(*net.TCPConn)
	defer func() { _ = server.Close() }()
	pass := func(to, from *net.TCPConn) {
		_, _ = io.Copy(to, from)
		_ = to.CloseWrite()
	}
	var directions sync.WaitGroup
	directions.Go(func() { pass(server, client) })
	pass(client, server)
	directions.Wait()
}

const (
	maxPacket = 64 << 10
	// idleLimit is how long a client of a UDP port can get answers after its last packet.
	idleLimit = 2 * time.Minute
)

func relayPackets(from, to string) error {
	listener, err := net.ListenPacket("udp", from)
	if err != nil {
		return err
	}
	var servers sync.Map // by the address of the client
	answer := func(client net.Addr, server net.Conn) {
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
				go answer(client, server)
			}
			_ = server.SetReadDeadline(time.Now().Add(idleLimit))
			_, _ = server.Write(packet[:n])
		}
	}()
	return nil
}
