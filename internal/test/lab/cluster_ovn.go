//go:build linux

package lab

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
)

// This file adds OVN, the software-defined network that Incus uses for its "ovn" networks, to a test cluster. The test machine runs the central
// databases, and each member runs Open vSwitch and ovn-controller. A bridge between them, the "home network", simulates a user's LAN.

const (
	// OVNUplink is the name of the physical network that StartOVN creates.
	OVNUplink = "uplink"
	// ovnParent is the bridge that connects each member to the home network. It must be an Open vSwitch bridge: for any other kind of parent,
	// Incus 7.0 adds a bridge that needs the Open vSwitch kernel module.
	ovnParent = "br0"
)

// OVN is a running OVN deployment on the members of a cluster. It uses the userspace datapath of Open vSwitch, so it needs no kernel module. The
// home network carries the tunnels between the members, and is also the uplink of the OVN networks.
type OVN struct {
	cluster *Cluster
	central ovnHost
	members map[string]*ovnHost
}

// StartOVN runs OVN on a private cluster until the test ends, and creates the network OVNUplink. The test must run inside tools/incus7, and
// needs the image ovn/trixie.
func (c *Cluster) StartOVN(t testing.TB) *OVN {
	t.Helper()
	if os.Getenv("HOMELABOPS_LAB_ISOLATED") == "" {
		t.Fatal("OVN needs the libraries and the isolated network of tools/incus7")
	}
	built, err := image.Builder{Log: testLog{t}}.Build(t.Context(), image.OVN())
	if err != nil {
		t.Fatal(err)
	}

	dir, err := os.MkdirTemp("/var/tmp", "ovn-") // short, because Unix socket paths have a length limit
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	root := filepath.Join(dir, "root")
	if err := shell(t.Context(), "unsquashfs", "-no-progress", "-dest", root, built.Rootfs); err != nil {
		t.Fatal(err)
	}

	o := &OVN{cluster: c, central: ovnHost{t: t, root: root, dir: dir}, members: map[string]*ovnHost{}}
	o.startCentral()
	for _, member := range c.Members() {
		o.startMember(member)
	}

	o.incus("config", "set", "network.ovn.northbound_connection="+o.central.socket("ovnnb_db"))
	o.incus("network", "create", OVNUplink, "--type=physical",
		fmt.Sprintf("ipv4.gateway=%s/24", o.Gateway()), fmt.Sprintf("ipv4.ovn.ranges=%s-%s", o.Address(230), o.Address(239)))
	return o
}

// Address returns the address on the home network that ends in the given byte. The addresses from 100 to 199 are free for load balancers.
func (o *OVN) Address(last byte) netip.Addr { return o.cluster.record.Subnet.address(40, last) }

// Gateway returns the test machine's address on the home network. A DNS server without any records listens there.
func (o *OVN) Gateway() netip.Addr { return o.Address(1) }

// Crash kills the member's Incus daemon and instances, like Cluster.Crash, and also its OVN daemons. The member can't be started again.
func (o *OVN) Crash(name string) error {
	return o.cluster.onMember(name, func(m Member) error {
		o.members[name].killDaemons()
		return m.killEverything()
	})
}

// RouteThrough moves the routers of all existing OVN networks to the given member, and waits until they have moved. By default, Incus uses a
// hash to choose the member for each router.
func (o *OVN) RouteThrough(member string) {
	o.central.t.Helper()
	const highestPriority = "32767"
	for group := range strings.FieldsSeq(o.central.run("ovn-nbctl", "--bare", "--columns=name", "list", "ha_chassis_group")) {
		o.central.run("ovn-nbctl", "--wait=hv", "ha-chassis-group-add-chassis", group, member, highestPriority)
	}

	chassis := o.central.run("ovn-sbctl", "--bare", "--columns=_uuid", "find", "chassis", "name="+member)
	for port := range strings.FieldsSeq(o.central.run("ovn-sbctl", "--bare", "--columns=_uuid", "find", "port_binding", "type=chassisredirect")) {
		o.central.run("ovn-sbctl", "wait-until", "port_binding", port, "chassis="+chassis)
	}
}

// homeBridge returns the name of the home network's bridge on the test machine. The bridge is deleted together with the cluster.
func (o *OVN) homeBridge() string { return o.cluster.state.tag() + "-o" }

// startCentral creates the home network, and starts the OVN databases, ovn-northd and a DNS server on the test machine.
func (o *OVN) startCentral() {
	central := &o.central
	central.run("ip", "link", "add", o.homeBridge(), "up", "type", "bridge")
	central.run("ip", "address", "add", o.Gateway().String()+"/24", "dev", o.homeBridge())

	central.serveDatabase("ovnnb_db", "ovn/ovn-nb.ovsschema")
	central.serveDatabase("ovnsb_db", "ovn/ovn-sb.ovsschema")
	central.run("ovn-nbctl", "--no-wait", "init")
	central.run("ovn-sbctl", "init")
	central.startDaemon("ovn-northd", "ovn-northd", onlyWarnings)

	// OVN 25.03 only answers the DNS queries for which it has a record. Unless another server answers the rest, such as AAAA queries, glibc
	// can't resolve any name.
	central.startDaemon("dnsmasq", "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/",
		"--bind-interfaces", "--listen-address="+o.Gateway().String())
}

// startMember connects a member to the home network, starts Open vSwitch and ovn-controller in its network namespace, and configures its Incus
// daemon to use them.
func (o *OVN) startMember(m Member) {
	t := o.central.t
	host := &ovnHost{t: t, root: o.central.root, dir: filepath.Join(o.central.dir, m.Name), namespace: m.networkNamespace()}
	o.members[m.Name] = host
	if err := os.Mkdir(host.dir, 0o700); err != nil {
		t.Fatal(err)
	}

	address := o.Address(byte(10 + m.slot)).String()
	link := fmt.Sprint(o.homeBridge(), m.slot)
	o.central.run("ip", "link", "add", link, "master", o.homeBridge(), "up", "type", "veth", "peer", "name", "eth2", "netns", host.namespace)
	host.run("ip", "link", "set", "eth2", "arp", "off", "up") // otherwise the kernel would also answer ARP for the bridge's address on eth2

	host.serveDatabase("db", "openvswitch/vswitch.ovsschema")
	host.run("ovs-vsctl", "--no-wait", "init", "--", "set", "open_vswitch", ".",
		"other_config:userspace-tso-enable=true", // otherwise nothing completes the partial checksums of packets from a veth
		"external_ids:system-id="+m.Name, "external_ids:ovn-remote="+o.central.socket("ovnsb_db"),
		"external_ids:ovn-encap-type=geneve", "external_ids:ovn-encap-ip="+address, "external_ids:ovn-bridge-datapath-type=netdev")
	host.startDaemon("ovs-vswitchd", "ovs-vswitchd", onlyWarnings, "--disable-system") // even probing for the kernel datapath would load its module
	host.run("ovs-vsctl", "add-br", ovnParent, "--", "set", "bridge", ovnParent, "datapath_type=netdev", "--", "add-port", ovnParent, "eth2")
	host.run("ip", "address", "add", address+"/24", "dev", ovnParent)
	host.run("ip", "link", "set", ovnParent, "up")
	host.startDaemon("ovn-controller", "ovn-controller", onlyWarnings)
	host.run("ovs-vsctl", "wait-until", "bridge", "br-int")

	o.incus("config", "set", "--target", m.Name, "network.ovs.connection="+host.socket("db"))
	o.incus("network", "create", OVNUplink, "--type=physical", "--target", m.Name, "parent="+ovnParent)
}

// incus runs the incus CLI against the cluster, and fails the test on an error.
func (o *OVN) incus(arguments ...string) {
	t := o.central.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), ovnTimeout)
	defer cancel()
	if _, err := o.cluster.Incus(ctx, arguments...); err != nil {
		t.Fatal(err)
	}
}
