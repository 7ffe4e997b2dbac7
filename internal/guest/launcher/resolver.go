//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// The resolver is a background process for a service that has name servers of its own (Compose's dns), and also needs the names of other services, which
// only the bridge's name server knows. Like Docker's embedded name server, it passes each query to the one or the others.

const (
	// resolverCommand is the subcommand that runs the resolver. Its arguments are the addresses of the bridge's name server and of the container.
	resolverCommand = "resolve"
	// bridgeDomain has the names of all services on the bridge's networks. The bridge's name server passes no query for it to the outside.
	bridgeDomain = "incus"
	queryTimeout = 2 * time.Second
)

// startResolver starts the resolver, and redirects the queries for dockerDNS to it. It doesn't listen on port 53, which the service itself may need.
func startResolver(bridge, own netip.Addr) error {
	anyPort := netip.AddrPortFrom(dockerDNS, 0)
	udp, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(anyPort))
	if err != nil {
		return err
	}
	defer func() { _ = udp.Close() }()
	tcp, err := net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(anyPort))
	if err != nil {
		return err
	}
	defer func() { _ = tcp.Close() }()

	udpFile, udpErr := udp.File()
	tcpFile, tcpErr := tcp.File()
	if err := errors.Join(udpErr, tcpErr); err != nil {
		return err
	}
	process := exec.Command(launcher.Path, resolverCommand, bridge.String(), own.String())
	process.ExtraFiles, process.Stderr = []*os.File{udpFile, tcpFile}, os.Stderr
	process.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := errors.Join(process.Start(), udpFile.Close(), tcpFile.Close()); err != nil {
		return err
	}

	redirect := func(protocol byte, to net.Addr) []byte {
		port := netip.MustParseAddrPort(to.String()).Port()
		return slices.Concat(isQueryFor(dockerDNS), hasProtocol(protocol), dnatToPort(dockerDNS, int(port)))
	}
	return dnsChain.setRules(redirect(unix.IPPROTO_UDP, udp.LocalAddr()), redirect(unix.IPPROTO_TCP, tcp.Addr()))
}

// resolver holds the addresses of the name servers, with their ports.
type resolver struct {
	bridge  string
	servers []string
	reverse string // the domain of the reverse lookups for the stacks' addresses
}

// runResolver is the main function of the resolver. It returns only after an error.
func runResolver(s launcher.Settings, bridge, own string) error {
	runtime.GOMAXPROCS(1)
	signal.Ignore(unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM) // the program may need names until it has ended

	octets := netip.MustParseAddr(own).As4()
	r := resolver{bridge: net.JoinHostPort(bridge, "53"), reverse: fmt.Sprintf(".%d.%d.in-addr.arpa.", octets[1], octets[0])}
	for _, server := range s.Resolver.Servers {
		r.servers = append(r.servers, net.JoinHostPort(server, "53"))
	}

	udp, udpErr := net.FilePacketConn(os.NewFile(3, "udp"))
	tcp, tcpErr := net.FileListener(os.NewFile(4, "tcp"))
	if err := errors.Join(udpErr, tcpErr); err != nil {
		return err
	}
	go r.serveTCP(tcp)
	return r.serveUDP(udp)
}

// maxQueries limits the queries in progress, in case a name server passes them back to the resolver.
const maxQueries = 256

func (r resolver) serveUDP(conn net.PacketConn) error {
	slots := make(chan struct{}, maxQueries)
	for buffer := make([]byte, maxDatagram); ; {
		size, client, err := conn.ReadFrom(buffer)
		if err != nil {
			return err
		}
		query := slices.Clone(buffer[:size])
		slots <- struct{}{}
		go func() {
			defer func() { <-slots }()
			if response, err := r.resolve("udp", query); err == nil {
				_, _ = conn.WriteTo(response, client) // the client asks again
			}
		}()
	}
}

func (r resolver) serveTCP(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			time.Sleep(shortDelay)
			continue
		}
		go func() {
			defer func() { _ = conn.Close() }()
			for query, err := readMessage("tcp", conn); err == nil; query, err = readMessage("tcp", conn) {
				if response, err := r.resolve("tcp", query); err != nil || writeMessage("tcp", conn, response) != nil {
					return
				}
			}
		}()
	}
}

// resolve returns the response of the first responsible name server that has one.
func (r resolver) resolve(network string, query []byte) (response []byte, err error) {
	var parser dnsmessage.Parser
	if _, err := parser.Start(query); err != nil {
		return nil, err
	}
	question, err := parser.Question()
	if err != nil {
		return nil, err
	}
	if r.isLocal(strings.ToLower(question.Name.String())) {
		return exchange(network, r.bridge, query, queryTimeout)
	}

	for _, server := range r.servers {
		if response, err = exchange(network, server, query, queryTimeout); err == nil {
			break
		}
	}
	return response, err
}

// isLocal reports whether the bridge's name server is responsible for a name, which ends with a dot.
func (r resolver) isLocal(name string) bool {
	if strings.HasSuffix(name, "."+bridgeDomain+".") || strings.HasSuffix(name, r.reverse) {
		return true
	}

	isKnown, _ := lookUp(r.bridge, name+bridgeDomain+".", queryTimeout)
	return isKnown
}

// lookUp reports whether a name server has an IPv4 address for a name, which ends with a dot.
func lookUp(server, name string, timeout time.Duration) (isKnown bool, err error) {
	question := dnsmessage.Question{Type: dnsmessage.TypeA, Class: dnsmessage.ClassINET}
	question.Name, err = dnsmessage.NewName(name)
	if err != nil {
		return false, err
	}
	probe := dnsmessage.Message{Header: dnsmessage.Header{ID: uint16(rand.Uint32()), RecursionDesired: true}, Questions: []dnsmessage.Question{question}}
	message, err := probe.Pack()
	if err == nil {
		message, err = exchange("udp", server, message, timeout)
	}
	if err == nil {
		err = probe.Unpack(message)
	}
	return err == nil && len(probe.Answers) > 0, err
}

func exchange(network, server string, query []byte, timeout time.Duration) ([]byte, error) {
	conn, err := net.DialTimeout(network, server, timeout)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	if err := errors.Join(conn.SetDeadline(time.Now().Add(timeout)), writeMessage(network, conn, query)); err != nil {
		return nil, err
	}
	return readMessage(network, conn)
}

// maxDatagram is the largest message that name servers send over UDP.
const maxDatagram = 4096

// Over TCP, each message follows its length.

func writeMessage(network string, conn net.Conn, message []byte) error {
	if network == "tcp" {
		message = append(binary.BigEndian.AppendUint16(nil, uint16(len(message))), message...)
	}
	_, err := conn.Write(message)
	return err
}

func readMessage(network string, conn net.Conn) ([]byte, error) {
	if network == "udp" {
		message := make([]byte, maxDatagram)
		size, err := conn.Read(message)
		return message[:size], err
	}

	var size uint16
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	message := make([]byte, size)
	_, err := io.ReadFull(conn, message)
	return message, err
}
