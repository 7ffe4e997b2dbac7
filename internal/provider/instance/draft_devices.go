package instance

import (
	"context"
	"net"
	"net/netip"

	"github.com/hashicorp/terraform-plugin-framework/path"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
)

// tpmDevice is the name of the device for security.tpm.
const tpmDevice = "tpm"

// secureBootKey is the Incus configuration key for the security.secure_boot argument.
const secureBootKey = "security.secureboot"

func (d *draft) setDevice(name string, device map[string]string) {
	devices := map[string]map[string]string{name: device}
	for other, keys := range d.Want.App.Devices {
		devices[other] = keys
	}
	d.Want.App.Devices = devices
}

// readAddresses turns static_ip and mac into an eth0 device. The device must be complete, because Incus doesn't merge it with a
// profile's eth0.
func (d *draft) readAddresses(m *model) {
	address, mac := d.Text("static_ip", m.StaticIP), d.Text("mac", m.MAC)
	if m.StaticIP.IsNull() && m.MAC.IsNull() {
		return
	}
	if m.Network.IsNull() {
		const missing = "static_ip and mac require network. Set network to the name of the Incus network that eth0 uses."
		switch {
		case argument.IsSet(m.StaticIP):
			d.Refuse(path.Root("static_ip"), "Missing network", missing)
		case argument.IsSet(m.MAC):
			d.Refuse(path.Root("mac"), "Missing network", missing)
		}
		return
	}
	eth0 := map[string]string{"type": "nic", "network": d.Want.App.Network, "name": "eth0"}
	if address != "" {
		ip, err := netip.ParseAddr(address)
		switch {
		case err != nil || ip.Zone() != "":
			d.Refuse(path.Root("static_ip"), "Invalid address", "%q is not an IP address. Use an address such as 192.168.1.20 or 2001:db8::20, without a prefix length (/24) or IPv6 zone (%%eth0).", address)
		case !ip.IsGlobalUnicast():
			d.Refuse(path.Root("static_ip"), "Invalid address", "%s can't be the address of an instance. Use an address of the network, such as 192.168.1.20 or 2001:db8::20.", address)
		case ip.Unmap().Is4():
			eth0["ipv4.address"] = ip.Unmap().String()
		default:
			eth0["ipv6.address"] = ip.String()
		}
	}
	if mac != "" {
		hardware, err := net.ParseMAC(mac)
		switch {
		case err != nil || len(hardware) != 6:
			d.Refuse(path.Root("mac"), "Invalid MAC address", "%q is not a MAC address. Use six pairs of hexadecimal digits, such as 10:66:6a:00:00:14.", mac)
		case hardware[0]&1 != 0:
			d.Refuse(path.Root("mac"), "Invalid MAC address", "%s is a multicast address. Use an address whose first pair of digits is an even number, such as 10:66:6a:00:00:14.", mac)
		default:
			eth0["hwaddr"] = hardware.String()
		}
	}
	d.setDevice("eth0", eth0)
}

func (d *draft) readSecurity(ctx context.Context, m *model) {
	at := path.Root("security")
	var block securityModel
	if !d.IsObjectSet("security", m.Security) || !d.DecodeFields(ctx, at, m.Security, &block) {
		return
	}
	if !d.Want.App.VM && d.Known("type") {
		d.Refuse(at, "Unexpected security", "security requires a virtual machine. Remove security or set type = %q.", vm)
		return
	}
	if d.Bool("security", block.TPM, false) {
		d.setDevice(tpmDevice, map[string]string{"type": "tpm"})
	}
	if block.SecureBoot.IsNull() {
		return
	}
	if _, twice := d.Want.App.Config[secureBootKey]; twice && argument.IsSet(block.SecureBoot) {
		d.Refuse(path.Root("config").AtMapKey(secureBootKey), "Duplicate key", "The argument secure_boot already sets the Incus key %s. Remove this key from config, or remove secure_boot.", secureBootKey)
		return
	}
	config := map[string]string{secureBootKey: "false"}
	if d.Bool("security", block.SecureBoot, true) {
		config[secureBootKey] = "true"
	}
	for key, value := range d.Want.App.Config {
		config[key] = value
	}
	d.Want.App.Config = config
}
