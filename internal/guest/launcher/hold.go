//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file is the part of the watcher that holds back clients during an update; see launcher.Hold.

var (
	heldInput  = nftChain{name: "held-in", kind: "filter", hook: unix.NF_INET_LOCAL_IN, hasIPv6: true}
	heldOutput = nftChain{name: "held-out", kind: "filter", hook: unix.NF_INET_LOCAL_OUT, hasIPv6: true}
)

// privateRange contains the bridges of stacks, and so the proxies of other stacks.
var privateRange = netip.MustParsePrefix("172.16.0.0/12")

const (
	admittedMark = -1 << 31 // the bit of the connection mark that shows that a connection's client is admitted

	flagSYN, flagRST, flagACK = 0x02, 0x04, 0x10
)

// holdFilter keeps the filter in line with the instance's tag.
type holdFilter struct {
	text      string    // the value of launcher.HoldKey that is in effect
	since     time.Time // when that value was first seen
	isWaiting bool      // the installed rules leave clients waiting
	usualTTL  []byte    // the time to live to return to; nil unless the instance is an insider
}

// update installs the rules for a value of launcher.HoldKey, and confirms that in launcher.HoldFile. It calls again when the rules have to change.
func (f *holdFilter) update(text string, again func()) error {
	hold := launcher.ParseHold(text)
	if text != f.text {
		f.since = time.Now()
		time.AfterFunc(hold.Wait, again)
	}

	isWaiting := time.Since(f.since) < hold.Wait
	if text != f.text || isWaiting != f.isWaiting {
		if err := f.install(hold, isWaiting); err != nil {
			return err
		}
	} else if exists(launcher.HoldFile) {
		return nil
	}
	f.text, f.isWaiting = text, isWaiting
	return os.WriteFile(launcher.HoldFile, []byte(text), 0o644)
}

// install changes the filter in an order in which the instance is never an insider while its own clients get in.
func (f *holdFilter) install(hold launcher.Hold, isWaiting bool) error {
	if !hold.Blocks || !hold.IsInsider {
		if err := f.setTTL(hold.TTL()); err != nil {
			return err
		}
	}
	if err := errors.Join(heldInput.setRules(inputRules(hold, isWaiting)...), heldOutput.setRules(outputRules(hold)...)); err != nil {
		return err
	}
	return f.setTTL(hold.TTL())
}

// sync reads the instance's tag, and updates the filter. An instance without Incus's guest API has no tag.
func (f *holdFilter) sync(again func()) error {
	text, err := readTag(launcher.HoldKey)
	if err != nil && exists(path.Dir(incusSocket)) {
		return err
	}
	err = f.update(text, again)
	warnOnError("hold back clients", err)
	return err
}

// awaitHold waits until the watcher has installed the filter, if the instance needs one. The program must not start without it.
func awaitHold(hasWatcher bool) error {
	if !hasWatcher {
		if text, _ := readTag(launcher.HoldKey); launcher.ParseHold(text).Blocks {
			return errors.New("an update holds back clients, but the process that does so could not start")
		}
		return nil
	}
	for end := time.Now().Add(time.Minute); !exists(launcher.HoldFile); time.Sleep(5 * time.Millisecond) {
		if time.Now().Before(end) {
			continue
		}
		if _, err := readTag(launcher.HoldKey); err != nil {
			return fmt.Errorf("could not read from Incus whether an update holds back clients: %w", err)
		}
		return errors.New("the filter that holds back clients during an update was not installed within a minute")
	}
	return nil
}

func inputRules(hold launcher.Hold, isWaiting bool) [][]byte {
	if !hold.Blocks {
		return nil
	}

	admit := slices.Concat(loadConnMark, maskAndXor(^admittedMark, admittedMark), setConnMark, accept)
	isInsider := slices.Concat(compare(unix.NFT_CMP_GTE, []byte{launcher.LowestInsiderTTL}), compare(unix.NFT_CMP_LTE, []byte{hold.HighestTTL()}))
	rules := [][]byte{
		slices.Concat(loadInputDevice, equals(nativeUint32(loopbackIndex)), admit),
		slices.Concat(isReply, accept),
		slices.Concat(hasProtocol(unix.IPPROTO_ICMP), accept),
		slices.Concat(hasProtocol(unix.IPPROTO_ICMPV6), accept),
		slices.Concat(isIPv4, loadTTL, isInsider, admit),
		slices.Concat(isIPv6, loadHopLimit, isInsider, admit),
	}
	for _, senders := range hold.Admits {
		rules = append(rules, slices.Concat(comesFrom(senders), admit))
	}
	if !isWaiting {
		return append(rules, slices.Concat(hasProtocol(unix.IPPROTO_TCP), rejectWithReset), drop)
	}

	// A client that gets no answer keeps trying, and is served by the old version after a rollback. If a proxy gets its SYN answered, and only its
	// later packets are dropped, it counts as connected, while the program sees no connection yet.
	for _, proxies := range []netip.Prefix{privateRange, addressOf("eth0").Masked()} {
		if hold.AnswersProxies && proxies.IsValid() {
			rules = append(rules, slices.Concat(comesFrom(proxies), hasTCPFlags(flagSYN|flagACK, flagSYN), accept))
		}
	}
	return append(rules, drop)
}

// outputRules keep the responses to blocked clients back, so that not even a request from before the filter is acknowledged.
func outputRules(hold launcher.Hold) [][]byte {
	if !hold.Blocks {
		return nil
	}
	isBlocked := slices.Concat(loadConnMark, maskAndXor(admittedMark, 0), equals(nativeUint32(0)))
	return [][]byte{slices.Concat(isReply, isBlocked, loadOutputDevice, differs(nativeUint32(loopbackIndex)), hasTCPFlags(flagSYN|flagRST, 0), drop)}
}

// setTTL changes the time to live of all packets from now on, also of those on existing connections. A rule can't do that in an unprivileged
// container. The value 0 restores the usual one.
func (f *holdFilter) setTTL(ttl byte) (err error) {
	const setting = "/proc/sys/net/ipv4/ip_default_ttl"
	switch {
	case ttl == 0 && f.usualTTL == nil:
		return nil
	case ttl == 0:
		err, f.usualTTL = os.WriteFile(setting, f.usualTTL, 0), nil
		return err
	case f.usualTTL == nil:
		f.usualTTL, err = os.ReadFile(setting)
		if err != nil {
			return err
		}
	}
	return os.WriteFile(setting, []byte(strconv.Itoa(int(ttl))), 0)
}

// comesFrom matches the packets from an IPv4 network.
func comesFrom(network netip.Prefix) []byte {
	mask := int32(binary.NativeEndian.Uint32(net.CIDRMask(network.Bits(), 32)))
	return slices.Concat(isIPv4, loadSource, maskAndXor(int(mask), 0), equals(network.Masked().Addr().AsSlice()))
}
