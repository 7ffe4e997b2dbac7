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

// This file sends and hears the beacons of a replica, and acts on them.

// turnAfter is how long a replica must be unready before it turns its clients away. By then, it has left its name.
// It does so again and again, because clients return to it while no replica is ready.
const turnAfter = 3 * time.Second

// sibling is another replica of the App on this node.
type sibling struct {
	launcher.Beacon
	mac   [6]byte
	heard time.Time
}

// replica is an instance among its siblings.
type replica struct {
	beacons  *os.File
	link     link
	siblings map[netip.Addr]sibling
	handover handover

	lastTurn  time.Time // or when it was last ready
	round     int
	turnsAway bool
}

// joinReplicas never returns, unless the instance can't send beacons.
func (w *watcher) joinReplicas() {
	for watch, _ := w.current(); watch.Group == ""; watch, _ = w.current() {
		<-w.turned
	}
	for !addressOf("eth0").IsValid() {
		time.Sleep(launcher.BeaconPause)
	}

	r := &replica{link: linkOf("eth0", routerOf("eth0")), siblings: map[netip.Addr]sibling{}, lastTurn: time.Now()}
	if err := r.open(); err != nil {
		note("tell the other replicas whether this one is ready", err)
		return
	}
	heard := make(chan sibling)
	go r.hear(heard)

	pulse := time.Tick(launcher.BeaconPause)
	for tells := true; ; {
		watch, status := w.current()
		r.act(watch, status.IsReady())
		if tells && watch.Group != "" {
			r.tell(watch, status.IsReady())
		}

		select {
		case <-pulse:
			tells = true
		case <-w.turned:
			tells = true
		case s := <-heard:
			tells = s.Group == launcher.GroupOf(watch.Group) && r.note(s)
		}
	}
}

// beaconProtocol is launcher.BeaconType in the byte order of the network.
var beaconProtocol = binary.NativeEndian.Uint16(portBytes(launcher.BeaconType))

func (r *replica) open() error {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, int(beaconProtocol))
	if err != nil {
		return err
	}
	r.beacons = os.NewFile(uintptr(fd), "beacons")
	return unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: beaconProtocol, Ifindex: r.link.index})
}

func (r *replica) tell(w launcher.Watch, ready bool) {
	b := launcher.Beacon{Address: r.link.address.Addr(), Group: launcher.GroupOf(w.Group), Ready: ready, TakesOver: ready && r.handover.takesOver}
	everyone := &unix.SockaddrLinklayer{Protocol: beaconProtocol, Ifindex: r.link.index, Halen: 6, Addr: [8]byte{255, 255, 255, 255, 255, 255}}
	_ = unix.Sendto(int(r.beacons.Fd()), b.Bytes(), 0, everyone) // the next one follows soon
}

func (r *replica) hear(heard chan<- sibling) {
	frame := make([]byte, 128)
	for {
		size, from, err := unix.Recvfrom(int(r.beacons.Fd()), frame, 0)
		if err != nil {
			time.Sleep(pause)
			continue
		}

		b, isBeacon := launcher.ParseBeacon(frame[:size])
		sender, _ := from.(*unix.SockaddrLinklayer)
		isOther := b.Address != r.link.address.Addr() && r.link.address.Contains(b.Address) // with hairpin, a bridge returns a broadcast
		if isBeacon && isOther && sender != nil {
			heard <- sibling{b, [6]byte(sender.Addr[:6]), time.Now()}
		}
	}
}

// note reports whether a sibling is waiting for an answer: it has just started, and knows of no replica that is ready.
func (r *replica) note(s sibling) bool {
	before := r.siblings[s.Address]
	r.siblings[s.Address] = s
	isBack := s.heard.Sub(before.heard) > launcher.BeaconLife
	return !s.Ready && (isBack || before.Ready)
}

func (r *replica) act(w launcher.Watch, ready bool) {
	maps.DeleteFunc(r.siblings, func(_ netip.Addr, s sibling) bool { return time.Since(s.heard) > siblingMemory })
	r.handover.update(r.link, w.Ports, ready, slices.SortedFunc(maps.Values(r.siblings), func(a, b sibling) int { return a.Address.Compare(b.Address) }))

	switch {
	case ready || w.Group == "":
		r.lastTurn = time.Now()
		if r.turnsAway {
			unready.open()
			r.round++ // the next round spares nothing
		}
		r.turnsAway = false
	case time.Since(r.lastTurn) > turnAfter:
		r.lastTurn = time.Now()
		r.round++
		if err := unready.turn(r.round); !r.turnsAway {
			note("end the connections that are kept alive", err)
		}
		r.turnsAway = true
	}
}
