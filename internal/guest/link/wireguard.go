//go:build linux

package main

import (
	"crypto/ecdh"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
)

// keyFile stores the link's private key.
const keyFile = "/key.json"

// wireGuard is the tunnel's encrypted transport. It runs WireGuard in user space.
type wireGuard struct {
	device *device.Device
	public string // the public key, in hexadecimal
	port   uint16
}

func openWireGuard(packets tun.Device, port uint16) (*wireGuard, error) {
	key, err := loadOrCreateKey()
	if err != nil {
		return nil, fmt.Errorf("could not get its key: %w", err)
	}
	w := &wireGuard{public: hex.EncodeToString(key.PublicKey().Bytes()), port: port}
	// Logging is off, because WireGuard's messages mention keys.
	w.device = device.NewDevice(packets, conn.NewDefaultBind(), device.NewLogger(device.LogLevelSilent, ""))
	return w, errors.Join(w.device.IpcSet(fmt.Sprintf("private_key=%x\nlisten_port=%d\n", key.Bytes(), port)), w.device.Up())
}

// loadOrCreateKey returns the link's private key. It is generated at the first start and stored, so that the peers still recognize the link after a
// restart.
func loadOrCreateKey() (*ecdh.PrivateKey, error) {
	var stored []byte
	if err := loadJSON(keyFile, &stored); err != nil {
		return nil, err
	}
	if stored != nil {
		return ecdh.X25519().NewPrivateKey(stored)
	}
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	return key, saveJSON(keyFile, key.Bytes())
}

func (w *wireGuard) publicKey() string { return w.public }

// setPeers applies only the differences between the two lists. Unchanged peers thus keep their sessions, and the ports that their nodes' NAT has chosen.
func (w *wireGuard) setPeers(former, peers []link.Peer) error {
	var text strings.Builder
	for _, old := range former {
		if !slices.ContainsFunc(peers, func(p link.Peer) bool { return p.Key == old.Key }) {
			fmt.Fprintf(&text, "public_key=%s\nremove=true\n", old.Key)
		}
	}
	for _, peer := range peers {
		if !slices.ContainsFunc(former, func(p link.Peer) bool { return p.Key == peer.Key && p.Endpoint == peer.Endpoint }) {
			fmt.Fprintf(&text, "public_key=%s\nendpoint=%s\n", peer.Key, netip.AddrPortFrom(peer.Endpoint, w.port))
		}
	}
	return w.device.IpcSet(text.String())
}

func (w *wireGuard) assign(address netip.Addr, to link.Peer) error {
	return w.device.IpcSet(fmt.Sprintf("public_key=%s\nallowed_ip=%s/32\n", to.Key, address))
}
