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

// sharedNames is a lender's message to the services on its network, sent at once and after each change. Instances keep their launchers, so it never changes.
type sharedNames struct {
	Host     string `json:"host"`
	Hosts    string `json:"hosts"`
	Resolver string `json:"resolver"` // a VPN changes it to keep lookups inside its tunnel
}

const pause = 250 * time.Millisecond

// lend answers at launcher.LenderSocket once a check has passed. Its connections end with the container.
func lend(check []string) error {
	for len(check) > 0 && !passes(check) {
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
		go tell(conn)
	}
}

// passes takes the next turn with a check, without a wait: other services wait for this one.
func passes(check []string) bool {
	turns := launcher.CheckSchedule{Timeout: time.Minute}
	return exec.Command(launcher.Path, append([]string{launcher.Check, turns.Text()}, check...)...).Run() == nil
}

func tell(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	var told sharedNames
	for {
		host, _ := os.Hostname()
		hosts, _ := os.ReadFile("/etc/hosts")
		resolver, _ := os.ReadFile("/etc/resolv.conf")
		now := sharedNames{host, string(hosts), string(resolver)}
		if now != told && json.NewEncoder(conn).Encode(now) != nil {
			return
		}
		told = now
		_ = conn.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
}

// lender is a connection to the companion of the instance whose network this one shares.
type lender struct {
	net.Conn
	messages *json.Decoder
	names    sharedNames
}

// ask returns nil unless a lender answers at a socket.
func ask(socket string) *lender {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return nil
	}
	l := &lender{Conn: conn, messages: json.NewDecoder(conn)}
	if l.messages.Decode(&l.names) != nil {
		_ = conn.Close()
		return nil
	}
	return l
}

// follow lets the program start when the lender is ready. When that ends, Incus takes its devices out of the network. Only a new
// start of the container can join the lender's next network, and such a start fails while the lender is stopped.
func follow(s launcher.Settings, ready func()) error {
	back := s.Network.Return
	l := ask(launcher.LenderSocket)
	if l == nil {
		fmt.Fprintf(os.Stderr, "launcher: waiting until %s is ready\n", s.Network.Joins)
	}
	for l == nil {
		time.Sleep(pause)
		running := ask(back)
		l = ask(launcher.LenderSocket)
		if running == nil {
			continue
		}
		_ = running.Close()
		if l == nil { // it has been restarted in the meantime
			return unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART)
		}
	}
	err := errors.Join(unix.Sethostname([]byte(l.names.Host)), cover("/etc/hostname", l.names.Host+"\n"),
		cover("/etc/hosts", l.names.Hosts), cover("/etc/resolv.conf", l.names.Resolver))
	if err != nil {
		return fmt.Errorf("could not take the names of %s: %w", s.Network.Joins, err)
	}
	ready()
	for l.messages.Decode(&l.names) == nil {
		note("write /etc/hosts", os.WriteFile(launcher.Folder+"/hosts", []byte(l.names.Hosts), 0o644))
		note("write /etc/resolv.conf", os.WriteFile(launcher.Folder+"/resolv.conf", []byte(l.names.Resolver), 0o644))
	}
	fmt.Fprintf(os.Stderr, "launcher: %s has stopped. This service has no network, and restarts when that is back\n", s.Network.Joins)
	for ask(back) == nil {
		time.Sleep(time.Second)
	}
	if s.OnFailure { // its process 1 would end for good
		s.StopSignal = ""
	}
	return stopAndReboot(s.StopSignal, time.Duration(s.StopSeconds)*time.Second)
}
