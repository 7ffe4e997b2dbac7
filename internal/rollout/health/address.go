package health

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file detects that an instance has no working address on its bridge, and tells the user how to fix that. A firewall on the server shows as a missing
// address if the instance uses DHCP, and as a silent name server if its address is static.

var (
	// ErrNoAddress is wrapped in the error of a health check if the instance lacks its address.
	ErrNoAddress = errors.New("no address")
	// ErrNoAnswer is wrapped in the error of a health gate if the DHCP server or the name server of a bridge doesn't respond.
	ErrNoAnswer = errors.New("no answer")
)

// checkAddress returns an error if an instance can't use its address yet, or has a different address than the one assigned to it. The error is terminal if
// waiting can't help. Only instances that this apply has created, or that have NeedsAddress set, are checked.
func (c *Checker) checkAddress(ctx context.Context, s *Monitored) error {
	switch isNew := s.CreatedByRun != ""; {
	case !isNew && !s.NeedsAddress:
		return nil
	case inventory.HasStaticAddress(s.Seen.Devices):
		return c.checkStaticAddress(ctx, s)
	}

	if assigned := s.Seen.MissedAddress(); assigned.IsValid() {
		return AsTerminal(fmt.Errorf("it has the address %s instead of %s, which its names and ports use. The bridge %s has probably leased that "+
			"to an instance that is gone. On its node, delete that line from /var/lib/incus/networks/%[3]s/dnsmasq.leases, and restart Incus",
			s.Seen.IPv4, assigned, app.NetworkOf(s.Seen.Devices["eth0"])))
	}

	// SilentBridge returns the name of the bridge whose DHCP server hasn't given the instance an address, or "" if there is none.
	s.silentBridge = c.Reader.SilentBridge(ctx, s.Seen)
	switch {
	case s.silentBridge == "":
		return nil
	case c.ageOf(s) < retry.LeaseTimeout:
		return fmt.Errorf("it has %w yet", ErrNoAddress)
	}
	return AsTerminal(fmt.Errorf("it has %w, and Incus has stopped asking for one", ErrNoAddress))
}

// checkStaticAddress is checkAddress for an instance that has its address from the start. A program may remove that address for a moment.
func (c *Checker) checkStaticAddress(ctx context.Context, s *Monitored) error {
	var err error
	s.silentBridge = ""
	switch {
	case s.Seen.MissedAddress().IsValid(), c.Reader.SilentBridge(ctx, s.Seen) != "":
		err = fmt.Errorf("it has %w under which it can be found, because its program has removed %s from eth0. Turn off the program's DHCP client "+
			"or its own setup of eth0", ErrNoAddress, inventory.FixedAddress(s.Seen.Devices))
	case c.lacksNameServer(ctx, s):
		s.silentBridge = app.NetworkOf(s.Seen.Devices["eth0"])
		err = errors.New("its name server is silent")
	}
	if err != nil && c.ageOf(s) >= retry.LeaseTimeout {
		return AsTerminal(err)
	}
	return err
}

// lacksNameServer reports whether the launcher has got no answer from the bridge's name server. That delays the program, so an instance that passes a
// health check sooner needs no request for this.
func (c *Checker) lacksNameServer(ctx context.Context, s *Monitored) bool {
	startedAtOnce := c.HasPassedCheck(s) && s.process.startup < launcher.NameServerTimeout/2
	if s.process.hasNameServer || startedAtOnce || c.ageOf(s) < 2*time.Second {
		return false
	}

	server, _, _ := c.ReadFile(ctx, s.Name, launcher.NoNameServerFile) // a file that can't be read gives no reason to fail
	isSilent := server != ""
	hasAsked := !s.process.healthyStart.IsZero() || c.ageOf(s) > 10*time.Second // on a busy server, the launcher may be late
	s.process.hasNameServer = hasAsked && !isSilent
	return isSilent
}

// ageOf returns how long the instance has been seen running.
func (c *Checker) ageOf(s *Monitored) time.Duration {
	return c.Reader.Clock.Now().Sub(s.process.firstSeen)
}

// withFirewallAdvice adds firewall instructions to the error of a health gate if the bridge hasn't answered the instance. It does so whatever the error is,
// because the software may exit, or the deadline may pass, before checkAddress gives up.
func (s *Monitored) withFirewallAdvice(err error) error {
	if s.silentBridge == "" { // checkAddress has found no bridge that failed to respond
		return err
	}
	return fmt.Errorf("%w.\nThe instance got %w from the bridge %s. Most likely the server's firewall drops DHCP and DNS from that bridge. "+
		"Open it as root on the server.\n%s", err, ErrNoAnswer, s.silentBridge, firewallCommandsFor(s.silentBridge))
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
