package health

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file detects that an instance got no IP address, or the wrong one, from the DHCP server of its bridge, and tells the user how to fix that.

// ErrNoAddress is wrapped in the error of a health check if the DHCP server of a bridge doesn't respond.
var ErrNoAddress = errors.New("no address")

// checkDHCPLease returns an error if an instance is still waiting for its address, or has received a different address than the one assigned to it. The
// error is terminal if waiting can't help. Only instances that this apply has created, or that have NeedsAddress set, are checked.
func (c *Checker) checkDHCPLease(ctx context.Context, s *Monitored) error {
	isNew := s.CreatedByRun != ""
	if !isNew && !s.NeedsAddress {
		return nil
	}
	if assigned := s.Seen.MissedAddress(); assigned.IsValid() {
		return AsTerminal(fmt.Errorf("it has the address %s instead of %s, which its names and ports use. The bridge %s has probably leased that "+
			"to an instance that is gone. On its node, delete that line from /var/lib/incus/networks/%[3]s/dnsmasq.leases, and restart Incus",
			s.Seen.IPv4, assigned, s.Seen.Devices["eth0"]["network"]))
	}

	// SilentBridge returns the name of the bridge whose DHCP server hasn't given the instance an address, or "" if there is none.
	s.silentBridge = c.Reader.SilentBridge(ctx, s.Seen)
	switch {
	case s.silentBridge == "":
		return nil
	case c.Reader.Clock.Now().Sub(s.process.firstSeen) < retry.LeaseTimeout:
		return fmt.Errorf("it has %w yet", ErrNoAddress)
	}
	return AsTerminal(fmt.Errorf("it has %w, and Incus has stopped asking for one", ErrNoAddress))
}

// withFirewallAdvice adds firewall instructions to the error of a health gate if the instance got no address. It does so whatever the error is, because
// the software may exit, or the deadline may pass, before checkDHCPLease gives up.
func (s *Monitored) withFirewallAdvice(err error) error {
	if s.silentBridge == "" { // checkDHCPLease has found no bridge that failed to respond
		return err
	}
	return fmt.Errorf("%w.\nThe instance got %w from the bridge %s. Most likely the server's firewall drops DHCP and DNS from that bridge. "+
		"Open it as root on the server.\n%s", err, ErrNoAddress, s.silentBridge, firewallCommandsFor(s.silentBridge))
}

// firewallCommands covers all common firewalls, because the Incus API doesn't reveal which one the server uses.
const firewallCommands = `With ufw:
  ufw allow in on BRIDGES
  ufw route allow in on BRIDGES
  ufw route allow out on BRIDGES
With firewalld:
  firewall-cmd --permanent --zone=trusted --add-interface=BRIDGES
  firewall-cmd --reload
With nftables:
  nft 'insert rule inet filter input iifname "PATTERN" accept'
  nft 'insert rule inet filter forward iifname "PATTERN" accept'
  nft 'insert rule inet filter forward oifname "PATTERN" accept'
For the next boot, add the rules of nftables to /etc/nftables.conf too`

func firewallCommandsFor(bridge string) string {
	if strings.HasPrefix(bridge, app.BridgePrefix) { // use a wildcard, because a stack may get other bridges later
		bridge = app.BridgePrefix + "+"
	}
	return strings.NewReplacer("BRIDGES", bridge, "PATTERN", strings.ReplaceAll(bridge, "+", "*")).Replace(firewallCommands)
}
