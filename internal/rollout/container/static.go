package container

import (
	"net/netip"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file configures a service that gets its address without DHCP. inventory.WithAddress writes the address itself.

// StaticGateway returns the server's address on the bridge, with its prefix length, if the new containers get a static address. It returns the zero value
// if they use DHCP.
func (s *Setup) StaticGateway() netip.Prefix {
	if s == nil || !s.App.Container.Options.HasStaticAddress || !s.Site.Server.HasExtension(fixedStartExtension) {
		return netip.Prefix{}
	}
	return s.networks.eth0Gateway
}

// setNameServer gives a container with a static address the name server and the domain that DHCP would have announced, unless the user has chosen others.
func (s *Setup) setNameServer(spec renderer.Spec, config map[string]string) {
	gateway := s.StaticGateway()
	if !gateway.IsValid() {
		return
	}
	if configValue(s.Site, spec, "oci.dns.nameservers") == "" {
		config["oci.dns.nameservers"] = gateway.Addr().String()
	}
	if configValue(s.Site, spec, "oci.dns.search")+configValue(s.Site, spec, "oci.dns.domain") == "" { // in resolv.conf, a domain overrides a search list
		config["oci.dns.domain"] = "incus"
	}
}
