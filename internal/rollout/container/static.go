package container

import (
	"net/netip"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file configures a service that gets its address without DHCP. inventory.WithAddress writes the address itself.

// SupportsStaticAddresses reports whether a server can set a static address in a container, and publish its ports.
func SupportsStaticAddresses(server *incus.Server) bool {
	return server.HasExtension(fixedStartExtension)
}

// StaticGateway returns the server's address on the bridge, with its prefix length, if the new containers get a static address. It returns the zero value
// if they use DHCP.
func (s *Setup) StaticGateway() netip.Prefix {
	if s == nil || !s.App.Container.Options.HasStaticAddress || !SupportsStaticAddresses(s.Site.Server) {
		return netip.Prefix{}
	}
	return s.networks.eth0Gateway
}

// prepareStaticNIC adapts a container with a static address in two ways. It gets the name server and the domain that DHCP would have announced, unless the
// user has chosen others. And its NIC names the bridge as its parent, because each rename of any instance looks up the network of every other NIC in the
// database. A restricted project doesn't allow that form.
func (s *Setup) prepareStaticNIC(spec renderer.Spec, config map[string]string, devices map[string]map[string]string) {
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
	if nic := devices["eth0"]; !s.Site.Rules.Restricted() {
		devices["eth0"] = app.AdaptDevice(nic, app.AsParent(nic["network"]))
	}
}
