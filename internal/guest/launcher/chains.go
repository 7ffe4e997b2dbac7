//go:build linux

package main

import (
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// chainsRefresh is how often the file is written without a change. Incus deletes logs that are two days old.
const chainsRefresh = 12 * time.Hour

// chainReport writes launcher.ChainsFile.
type chainReport struct {
	folder  string
	text    string
	written time.Time
}

func (r *chainReport) update() error {
	chains, err := readChains()
	if err != nil {
		return err
	}
	text := strings.Join(chains, "\n")
	if text == r.text && time.Since(r.written) < chainsRefresh {
		return nil
	}

	file := path.Join(r.folder, launcher.ChainsFile)
	if os.WriteFile(file+".new", []byte(text), 0o600) != nil || os.Rename(file+".new", file) != nil {
		r.remove() // the disk may be full, but the NAT must still be cleaned
		return nil
	}
	r.text = text
	r.written = time.Now()
	return nil
}

// remove deletes the file, because an outdated list is worse than none.
func (r *chainReport) remove() { _ = os.Remove(path.Join(r.folder, launcher.ChainsFile)) }

func readChains() (names []string, err error) {
	request := []byte{unix.NFPROTO_INET, 0, 0, 0}
	err = dumpEach(unix.NETLINK_NETFILTER, unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETCHAIN, request, func(entry []byte) {
		fields := entry[netfilterHeader:]
		table := unix.ByteSliceToString(findField(fields, unix.NFTA_CHAIN_TABLE))
		name := unix.ByteSliceToString(findField(fields, unix.NFTA_CHAIN_NAME))
		if table == "incus" && (strings.HasPrefix(name, launcher.BridgeChain) || strings.HasPrefix(name, launcher.PortChain)) {
			names = append(names, name)
		}
	})
	slices.Sort(names)
	return names, err
}
