package health

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// ErrNoAddress is in the error of a check if the DHCP server of a bridge doesn't answer.
var ErrNoAddress = errors.New("no address")

// leased returns an error while an instance that this apply has started waits for its address.
func (c *Checker) leased(ctx context.Context, s *Monitored) error {
	if s.Run == "" && !s.NeedsAddress {
		return nil
	}
	if given := s.Seen.MissedAddress(); given.IsValid() {
		return AsTerminal(fmt.Errorf("it has the address %s instead of %s, which its names and ports use. The bridge %s has probably leased that "+
			"to an instance that is gone. On its node, delete that line from /var/lib/incus/networks/%[3]s/dnsmasq.leases, and restart Incus",
			s.Seen.IPv4, given, s.Seen.Devices["eth0"]["network"]))
	}
	s.silentBridge = c.Reader.SilentBridge(ctx, s.Seen)
	switch {
	case s.silentBridge == "":
		return nil
	case c.Reader.Clock.Now().Sub(s.process.firstSeen) < retry.LeaseTimeout:
		return fmt.Errorf("it has %w yet", ErrNoAddress)
	}
	return AsTerminal(fmt.Errorf("it has %w, and Incus has stopped asking for one", ErrNoAddress))
}

// explainAddress adds the remedy for a missing address to the error of a gate, also if the software has exited or the deadline has come first.
func (s *Monitored) explainAddress(err error) error {
	if s.silentBridge == "" {
		return err
	}
	return fmt.Errorf("%w.\nThe instance got %w from the bridge %s. Most likely the server's firewall drops DHCP and DNS from that bridge. "+
		"Open it as root on the server.\n%s", err, ErrNoAddress, s.silentBridge, commandsFor(s.silentBridge))
}

// firewallCommands are for all common firewalls, because the API doesn't tell which one the server has.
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

func commandsFor(bridge string) string {
	if strings.HasPrefix(bridge, app.BridgePrefix) { // a stack may get other bridges
		bridge = app.BridgePrefix + "+"
	}
	return strings.NewReplacer("BRIDGES", bridge, "PATTERN", strings.ReplaceAll(bridge, "+", "*")).Replace(firewallCommands)
}
