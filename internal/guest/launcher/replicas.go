//go:build linux

package main

import (
	"encoding/binary"
	"maps"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file is the part of the watcher that coordinates the replicas of an App on one node. Each replica broadcasts a beacon, an Ethernet frame that
// reports whether it is ready (see launcher.Beacon). A replica that is not ready forwards new connections to a sibling (handover.go), and resets its
// keep-alive connections (drain.go), so that their clients reconnect to a replica that is ready.

// resetInterval is how long a replica must be unready before it resets its keep-alive connections. By then, the service's name no longer resolves to this
// replica. The reset is repeated at this interval, because clients come back while no replica is ready.
const resetInterval = 3 * time.Second

// sibling is another replica of the App on this node, as of its last beacon.
type sibling struct {
	launcher.Beacon
	macAddress [6]byte
	receivedAt time.Time
}

// replica is this instance's state in the exchange of beacons.
type replica struct {
	beacons  *os.File // packet socket for sending and receiving
	eth0     netInterface
	siblings map[netip.Addr]sibling
	handover handover

	lastReset   time.Time // start of the last round of resets, or the last time that the replica was ready
	round       int       // counts the rounds of resets; each round resets the connections that were opened before the previous round
	isResetting bool
}

// exchangeBeacons waits until the App has several replicas, and then sends beacons and reacts to those of the siblings. It returns only if the socket for
// the beacons can't be opened.
func (w *watcher) exchangeBeacons() {
	for watch, _ := w.watchAndStatus(); watch.Group == ""; watch, _ = w.watchAndStatus() { // only an App with several replicas has a Group
		<-w.beaconChanged
	}
	for !addressOf("eth0").IsValid() {
		time.Sleep(launcher.BeaconInterval)
	}

	r := &replica{eth0: interfaceOf("eth0", defaultGateway("eth0")), siblings: map[netip.Addr]sibling{}, lastReset: time.Now()}
	if err := r.openSocket(); err != nil {
		warnOnError("tell the other replicas whether this one is ready", err)
		return
	}
	received := make(chan sibling)
	go r.receiveBeacons(received)

	ticks := time.Tick(launcher.BeaconInterval)
	for shouldSend := true; ; {
		watch, status := w.watchAndStatus()
		r.updateRules(watch, status.IsReady())
		if shouldSend && watch.Group != "" {
			r.sendBeacon(watch, status.IsReady())
		}

		select {
		case <-ticks:
			shouldSend = true
		case <-w.beaconChanged:
			shouldSend = true
		case s := <-received:
			shouldSend = s.Group == launcher.GroupOf(watch.Group) && r.recordSibling(s)
		}
	}
}

// beaconProtocol is launcher.BeaconType in network byte order.
var beaconProtocol = binary.NativeEndian.Uint16(portBytes(launcher.BeaconType))

func (r *replica) openSocket() error {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, int(beaconProtocol))
	if err != nil {
		return err
	}
	r.beacons = os.NewFile(uintptr(fd), "beacons")
	return unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: beaconProtocol, Ifindex: r.eth0.index})
}

func (r *replica) sendBeacon(w launcher.Watch, ready bool) {
	b := launcher.Beacon{Address: r.eth0.address.Addr(), Group: launcher.GroupOf(w.Group), Ready: ready, TakesOver: ready && r.handover.canTakeOver}
	broadcast := &unix.SockaddrLinklayer{Protocol: beaconProtocol, Ifindex: r.eth0.index, Halen: 6, Addr: [8]byte{255, 255, 255, 255, 255, 255}}
	_ = unix.Sendto(int(r.beacons.Fd()), b.Bytes(), 0, broadcast) // if this fails, the next beacon follows soon
}

// receiveBeacons passes on the beacons of other instances in the subnet. It never returns.
func (r *replica) receiveBeacons(received chan<- sibling) {
	frame := make([]byte, 128)
	for {
		size, from, err := unix.Recvfrom(int(r.beacons.Fd()), frame, 0)
		if err != nil {
			time.Sleep(shortDelay)
			continue
		}

		b, isBeacon := launcher.ParseBeacon(frame[:size])
		sender, _ := from.(*unix.SockaddrLinklayer)
		// A bridge in hairpin mode also returns this replica's own broadcasts.
		isOther := b.Address != r.eth0.address.Addr() && r.eth0.address.Contains(b.Address)
		if isBeacon && isOther && sender != nil {
			received <- sibling{b, [6]byte(sender.Addr[:6]), time.Now()}
		}
	}
}

// recordSibling stores a sibling's beacon, and reports whether to reply with a beacon at once. A reply is needed if the sibling has just started or become
// unready, because it may not know of a ready replica to forward its connections to.
func (r *replica) recordSibling(s sibling) bool {
	before := r.siblings[s.Address]
	r.siblings[s.Address] = s
	hasJustStarted := s.receivedAt.Sub(before.receivedAt) > launcher.BeaconLife // its last beacon has expired, or there was none
	return !s.Ready && (hasJustStarted || before.Ready)
}

// updateRules drops expired siblings, and adjusts the handover and the keep-alive resets to the replica's readiness.
func (r *replica) updateRules(w launcher.Watch, ready bool) {
	maps.DeleteFunc(r.siblings, func(_ netip.Addr, s sibling) bool { return time.Since(s.receivedAt) > siblingTTL })
	siblings := slices.SortedFunc(maps.Values(r.siblings), func(a, b sibling) int { return a.Address.Compare(b.Address) })
	r.handover.update(r.eth0, w.Ports, ready, siblings)

	switch {
	case ready || w.Group == "":
		r.lastReset = time.Now()
		if r.isResetting {
			unreadyResetter.disable()
			r.round++ // a round spares the connections of the previous one, so skip a number to make the next round reset them all
		}
		r.isResetting = false
	case time.Since(r.lastReset) > resetInterval:
		r.lastReset = time.Now()
		r.round++
		if err := unreadyResetter.startRound(r.round); !r.isResetting { // warn only in the first round
			warnOnError("end the connections that are kept alive", err)
		}
		r.isResetting = true
	}
}
