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

// This file is part of the NAT cleaner, which runs on the server. It keeps a list of Incus's nftables chains in the instance's log folder. The provider
// reads that list during a plan to detect that the server's firewall was flushed.

// chainsRefreshInterval is how often the file is rewritten even if nothing has changed, because Incus deletes log files that are two days old.
const chainsRefreshInterval = 12 * time.Hour

// chainReport maintains launcher.ChainsFile.
type chainReport struct {
	folder  string // the instance's log folder
	text    string // the content that was last written
	written time.Time
}

// update rewrites the file if the chains have changed or a refresh is due. It returns an error only if the chains can't be read.
func (r *chainReport) update() error {
	chains, err := readChains()
	if err != nil {
		return err
	}
	text := strings.Join(chains, "\n")
	if text == r.text && time.Since(r.written) < chainsRefreshInterval {
		return nil
	}

	file := path.Join(r.folder, launcher.ChainsFile)
	if os.WriteFile(file+".new", []byte(text), 0o600) != nil || os.Rename(file+".new", file) != nil {
		r.remove() // the disk may be full, which must not stop the NAT cleaner
		return nil
	}
	r.text = text
	r.written = time.Now()
	return nil
}

// remove deletes the file, because an outdated list is worse than none.
func (r *chainReport) remove() { _ = os.Remove(path.Join(r.folder, launcher.ChainsFile)) }

// readChains returns the sorted names of the chains that Incus has created for bridges and published ports.
func readChains() (names []string, err error) {
	request := []byte{unix.NFPROTO_INET, 0, 0, 0} // a netfilter header that selects the family inet
	err = netlinkListEach(unix.NETLINK_NETFILTER, unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETCHAIN, request, func(entry []byte) {
		fields := entry[netfilterHeaderSize:]
		table := unix.ByteSliceToString(findField(fields, unix.NFTA_CHAIN_TABLE))
		name := unix.ByteSliceToString(findField(fields, unix.NFTA_CHAIN_NAME))
		if table == "incus" && (strings.HasPrefix(name, launcher.BridgeChain) || strings.HasPrefix(name, launcher.PortChain)) {
			names = append(names, name)
		}
	})
	slices.Sort(names)
	return names, err
}
