//go:build lab

package acceptance_test

import (
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// question asks for the address of ntfy.example.net. Its first two bytes are its number.
const question = "\x00\x00\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x04ntfy\x07example\x03net\x00\x00\x01\x00\x01"

// resolves reports whether a name server answers the question in time.
func resolves(conn net.Conn, number byte) bool {
	_ = conn.SetDeadline(time.Now().Add(time.Second / 2)) // it is open
	if _, err := conn.Write(append([]byte{number}, question[1:]...)); err != nil {
		return false
	}

	for answer := make([]byte, 512); ; {
		if _, err := conn.Read(answer); err != nil {
			return false
		}
		if answer[0] == number {
			return answer[7] > 0 // the number of its records
		}
	}
}

// lookups are the outcomes of one client's questions.
type lookups struct {
	lock   sync.Mutex
	count  int
	passed time.Time   // when the latest good one began
	failed []time.Time // when each of the others began
}

// keepAsking asks twice a second until the test ends.
func keepAsking(t *testing.T, try func(number byte) bool) *lookups {
	l := &lookups{}
	var asking sync.WaitGroup
	t.Cleanup(asking.Wait)
	asking.Go(func() {
		for n := byte(0); t.Context().Err() == nil; n++ {
			began := time.Now()
			l.note(began, try(n))
			time.Sleep(time.Second/2 - time.Since(began))
		}
	})
	return l
}

func (l *lookups) note(began time.Time, passed bool) {
	l.lock.Lock()
	defer l.lock.Unlock()
	l.count++
	if passed {
		l.passed = began
	} else {
		l.failed = append(l.failed, began)
	}
}

// failures waits for a good lookup, and then returns the failed ones since its last call.
func (l *lookups) failures(t *testing.T, who string) (failed []time.Time, of int) {
	t.Helper()
	now := time.Now()
	await(t, who+" gets an answer", func() bool {
		l.lock.Lock()
		defer l.lock.Unlock()
		return l.passed.After(now)
	})

	l.lock.Lock()
	defer l.lock.Unlock()
	failed, of = l.failed, l.count
	l.failed, l.count = nil, 0
	return failed, of
}

func mustDial(t *testing.T, dial dialer, network, address string) net.Conn {
	t.Helper()
	conn, err := dial(t.Context(), network, address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// TestOfficialResolverOfTheServerIsAStack runs alone, because it changes /etc/resolv.conf in tools/incus7.
func TestOfficialResolverOfTheServerIsAStack(t *testing.T) {
	other := lab.NewNeighbour(t)
	s := newStageOn(t, lab.Attach(t))
	phone, run := s.ntfy(), s.cli()
	mustShell(t, "touch /etc/resolv.conf && mv /etc/resolv.conf /etc/resolv.before && echo nameserver "+other.Server+" >/etc/resolv.conf")
	t.Cleanup(func() { mustShell(t, "mv /etc/resolv.before /etc/resolv.conf && touch /etc/resolv.conf") })

	config := func(tag int, option string) string {
		run.file("dns/compose.yaml", fmt.Sprintf(`services:
  resolver:
    image: example/dnsmasq:%d
    command: ["--host-record=ntfy.example.net,%s", --local=/example.net/, %s]
    init: true
    restart: always
    ports: ["53:53/udp", "53:53"]
    volumes: [data:/data]
volumes: {data: }`, tag, phone.address, option))
		return s.provider() + "resource \"homelabops_stack\" \"dns\" {\n  name = \"dns\"\n  files = [\"dns/compose.yaml\"]\n}\n" +
			homeMonitor(notifyURL("ntfy.example.net", ntfyPassword), "depends_on = [homelabops_stack.dns]")
	}

	withNewSockets := func(dial dialer, server string) func(byte) bool {
		return func(number byte) bool {
			conn, err := dial(t.Context(), "udp", server+":53")
			if err != nil {
				return false
			}
			defer func() { _ = conn.Close() }()
			return resolves(conn, number)
		}
	}
	kept := mustDial(t, other.Dial, "udp", other.Server+":53")
	port := keepAsking(t, withNewSockets(other.Dial, other.Server))
	clients := map[string]*lookups{
		"a machine that keeps its socket":    keepAsking(t, func(number byte) bool { return resolves(kept, number) }),
		"a client of a bridge's name server": keepAsking(t, withNewSockets(new(net.Dialer).DialContext, s.gateway())),
	}
	recovers := func(from string) {
		closed, _ := port.failures(t, "a new socket")
		time.Sleep(5 * time.Second)
		if len(closed) == 0 {
			t.Fatalf("%s has not closed the port", from)
		}
		limit := closed[len(closed)-1].Add(time.Second/2 + 2*time.Second)
		for who, client := range clients {
			failed, all := client.failures(t, who)
			late := slices.DeleteFunc(slices.Clone(failed), limit.After)
			t.Logf("%s, %s: %d of %d lookups failed, %d later than 2 s after the port was back", from, who, len(failed), all, len(late))
			if len(late) > 5 { // a busy machine loses some
				t.Errorf("%s has kept failing", who)
			}
		}
	}

	began := time.Now()
	run.apply(config(1, "--no-hosts"))
	recovers("the creation")
	phone.gets(began, "HELLO", "monitor home")
	run.apply(config(2, "--no-hosts"))
	recovers("the update")
	run.rollsBack(config(1, "--no-such-option"), "bad command line options")
	recovers("the rollback")

	s.incus("stop", "dns-resolver")
	began = time.Now()
	s.incus("restart", "monitor-home") // only its note has the address now
	phone.gets(began, "PROBLEM", "dns-resolver is stopped")
	time.Sleep(2*time.Minute - time.Since(began))
	s.incus("start", "dns-resolver")
	began = time.Now()
	recovers("the outage")
	phone.gets(began, "RESOLVED", "dns-resolver is stopped")

	if lines, _ := phone.lines(); len(lines) != 3 {
		t.Errorf("ntfy has %q", lines)
	}
	run.destroy()
}
