//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file is the part of the network helper that implements Compose's `network_mode: service:NAME`. The service NAME owns a network namespace, and other
// services join it. Package launcher calls the owner the "lender", as in LenderSocket, an abstract socket that exists only in the owner's namespace.
//
// Each joining service keeps a connection to the owner's network helper. Through that connection it learns when it may start, receives the owner's hostname
// and name resolution files, and notices when the owner stops.

// sharedNames is the message that the owner sends to a joining service, on connection and after each change. The format must never change, because existing
// instances keep their launcher when the provider is upgraded.
type sharedNames struct {
	Host     string `json:"host"`
	Hosts    string `json:"hosts"`
	Resolver string `json:"resolver"` // content of resolv.conf, which a VPN changes to keep lookups inside its tunnel
}

// shortDelay is the launcher's general-purpose interval for polling and for brief waits.
const shortDelay = 250 * time.Millisecond

// serveJoiners runs in the owner. It waits until the health check command passes, if there is one, and then accepts joining services on
// launcher.LenderSocket. The connections stay open until the container stops.
func serveJoiners(check []string) error {
	for len(check) > 0 && !checkPasses(check) {
		time.Sleep(time.Second)
	}

	listener, err := net.Listen("unix", launcher.LenderSocket)
	if err != nil {
		return err
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go sendNames(conn)
	}
}

// checkPasses runs the health check command once. Its schedule has no delays, because other services are waiting for this one.
func checkPasses(check []string) bool {
	schedule := launcher.CheckSchedule{Timeout: time.Minute}
	return exec.Command(launcher.Path, append([]string{launcher.Check, schedule.Text()}, check...)...).Run() == nil
}

// sendNames sends sharedNames to a joining service, and again after each change, until the service disconnects.
func sendNames(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	var sent sharedNames
	for {
		host, _ := os.Hostname()
		hosts, _ := os.ReadFile("/etc/hosts")
		resolver, _ := os.ReadFile("/etc/resolv.conf")
		current := sharedNames{host, string(hosts), string(resolver)}
		if current != sent && json.NewEncoder(conn).Encode(current) != nil {
			return
		}
		sent = current

		// The peer never writes, so this read waits for a second or detects the disconnect.
		_ = conn.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
}

// ownerConn is a joining service's connection to the owner's network helper.
type ownerConn struct {
	net.Conn
	messages *json.Decoder
	names    sharedNames
}

// dialOwner connects to the owner at a socket and reads its first message. It returns nil if the owner doesn't respond.
func dialOwner(socket string) *ownerConn {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return nil
	}
	owner := &ownerConn{Conn: conn, messages: json.NewDecoder(conn)}
	if owner.messages.Decode(&owner.names) != nil {
		_ = conn.Close()
		return nil
	}
	return owner
}

// followOwner runs in a joining service. It calls ready once the owner is ready, and then keeps the name resolution files in sync.
//
// When the owner stops, Incus removes the network devices from the shared namespace. Joining the owner's next namespace takes a restart of this container,
// which would fail while the owner is stopped. So followOwner waits for the owner to come back, and then restarts the container.
func followOwner(s launcher.Settings, ready func()) error {
	returnSocket := s.Network.LenderProxy // reaches the owner even in a new namespace, unlike LenderSocket
	owner := dialOwner(launcher.LenderSocket)
	if owner == nil {
		fmt.Fprintf(os.Stderr, "launcher: waiting until %s is ready\n", s.Network.JoinedInstance)
	}
	// Wait until the owner answers on LenderSocket. If it answers only through the proxy, it has restarted into a new namespace, and this container is
	// still in the old one. The proxy is tried first, so that an owner which becomes ready between the two attempts doesn't look like that case.
	for owner == nil {
		time.Sleep(shortDelay)
		viaProxy := dialOwner(returnSocket)
		owner = dialOwner(launcher.LenderSocket)
		if viaProxy == nil {
			continue
		}
		_ = viaProxy.Close()
		if owner == nil { // restart this container, to join the new namespace
			return unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART)
		}
	}

	err := errors.Join(unix.Sethostname([]byte(owner.names.Host)), mountContentOver("/etc/hostname", owner.names.Host+"\n"),
		mountContentOver("/etc/hosts", owner.names.Hosts), mountContentOver("/etc/resolv.conf", owner.names.Resolver))
	if err != nil {
		return fmt.Errorf("could not take the names of %s: %w", s.Network.JoinedInstance, err)
	}
	ready()

	// The files in launcher.Folder are now mounted over those in /etc. The loop ends when the owner stops.
	for owner.messages.Decode(&owner.names) == nil {
		warnOnError("write /etc/hosts", os.WriteFile(launcher.Folder+"/hosts", []byte(owner.names.Hosts), 0o644))
		warnOnError("write /etc/resolv.conf", os.WriteFile(launcher.Folder+"/resolv.conf", []byte(owner.names.Resolver), 0o644))
	}

	fmt.Fprintf(os.Stderr, "launcher: %s has stopped. This service has no network, and restarts when that is back\n", s.Network.JoinedInstance)
	for dialOwner(returnSocket) == nil {
		time.Sleep(time.Second)
	}
	// Normally the program gets its stop signal, and Incus restarts the container when it exits. With RestartOnFailure, Incus would not restart it.
	if s.RestartOnFailure {
		s.StopSignal = "" // reboot at once instead
	}
	return stopAndReboot(s.StopSignal, time.Duration(s.StopSeconds)*time.Second)
}
