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

const (
	// OVNUplink is the name of the physical network that StartOVN creates.
	OVNUplink = "uplink"
	// ovnParent is each member's bridge on the home network. It is a bridge of Open vSwitch: for any other parent, Incus 7.0 adds one that
	// needs the kernel's module.
	ovnParent = "br0"
)

// OVN runs on the members of a cluster. It uses the userspace datapath of Open vSwitch, so it needs no kernel module.
// The members and this machine share a home network, which carries the tunnels and is the uplink.
type OVN struct {
	cluster *Cluster
	central ovnHost
	members map[string]*ovnHost
}

// StartOVN runs OVN on a private cluster until the test ends, and creates OVNUplink. It needs tools/incus7, and the image ovn/trixie.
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

// Address returns the address with a last byte on the home network. Those from 100 to 199 are free for load balancers.
func (o *OVN) Address(last byte) netip.Addr { return o.cluster.record.Subnet.address(40, last) }

// Gateway returns this machine's address on the home network. It has a name server that knows no name.
func (o *OVN) Gateway() netip.Addr { return o.Address(1) }

// Crash is Cluster.Crash, and also kills the member's part of OVN. The member can't start again.
func (o *OVN) Crash(name string) error {
	return o.cluster.onMember(name, func(m Member) error {
		o.members[name].kill()
		return m.killEverything()
	})
}

// RouteThrough moves the routers of all present OVN networks to a member. Otherwise Incus chooses their members by a hash.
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

// homeBridge returns the name of the home network's bridge on this machine. It is deleted with the cluster.
func (o *OVN) homeBridge() string { return o.cluster.state.tag() + "-o" }

func (o *OVN) startCentral() {
	h := &o.central
	h.run("ip", "link", "add", o.homeBridge(), "up", "type", "bridge")
	h.run("ip", "address", "add", o.Gateway().String()+"/24", "dev", o.homeBridge())
	h.serve("ovnnb_db", "ovn/ovn-nb.ovsschema")
	h.serve("ovnsb_db", "ovn/ovn-sb.ovsschema")
	h.run("ovn-nbctl", "--no-wait", "init")
	h.run("ovn-sbctl", "init")
	h.start("ovn-northd", "ovn-northd", onlyWarnings)
	// OVN 25.03 answers only the queries for which it has a record. Without a server for the others, such as AAAA, glibc finds no name.
	h.start("dnsmasq", "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/",
		"--bind-interfaces", "--listen-address="+o.Gateway().String())
}

func (o *OVN) startMember(m Member) {
	t := o.central.t
	h := &ovnHost{t: t, root: o.central.root, dir: filepath.Join(o.central.dir, m.Name), namespace: m.networkNamespace()}
	o.members[m.Name] = h
	if err := os.Mkdir(h.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	address := o.Address(byte(10 + m.slot)).String()
	link := fmt.Sprint(o.homeBridge(), m.slot)
	o.central.run("ip", "link", "add", link, "master", o.homeBridge(), "up", "type", "veth", "peer", "name", "eth2", "netns", h.namespace)
	h.run("ip", "link", "set", "eth2", "arp", "off", "up") // otherwise the kernel would answer for the bridge's address here too

	h.serve("db", "openvswitch/vswitch.ovsschema")
	h.run("ovs-vsctl", "--no-wait", "init", "--", "set", "open_vswitch", ".",
		"other_config:userspace-tso-enable=true", // without it, nothing completes the checksums that a veth leaves open
		"external_ids:system-id="+m.Name, "external_ids:ovn-remote="+o.central.socket("ovnsb_db"),
		"external_ids:ovn-encap-type=geneve", "external_ids:ovn-encap-ip="+address, "external_ids:ovn-bridge-datapath-type=netdev")
	h.start("ovs-vswitchd", "ovs-vswitchd", onlyWarnings, "--disable-system") // the mere question for the kernel's datapath would load its module
	h.run("ovs-vsctl", "add-br", ovnParent, "--", "set", "bridge", ovnParent, "datapath_type=netdev", "--", "add-port", ovnParent, "eth2")
	h.run("ip", "address", "add", address+"/24", "dev", ovnParent)
	h.run("ip", "link", "set", ovnParent, "up")
	h.start("ovn-controller", "ovn-controller", onlyWarnings)
	h.run("ovs-vsctl", "wait-until", "bridge", "br-int")

	o.incus("config", "set", "--target", m.Name, "network.ovs.connection="+h.socket("db"))
	o.incus("network", "create", OVNUplink, "--type=physical", "--target", m.Name, "parent="+ovnParent)
}

func (o *OVN) incus(arguments ...string) {
	t := o.central.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), ovnTimeout)
	defer cancel()
	if _, err := o.cluster.Incus(ctx, arguments...); err != nil {
		t.Fatal(err)
	}
}
