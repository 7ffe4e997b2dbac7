package compose

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

func project(t *testing.T, text string) Input {
	t.Helper()
	in := input(t, files{"compose.yaml": text})
	in.HostNetwork.Parent = "enp3s0"
	return in
}

func serviceOf(t *testing.T, in Input, name string) Service {
	t.Helper()
	s, found := load(t, in).Service(name)
	if !found {
		t.Fatalf("no service %s", name)
	}
	return s
}

func TestTheHostsNetworkIsAnAddressOnTheHomeNetwork(t *testing.T) {
	in := project(t, `services:
  hub: {image: a, network_mode: host}
  db: {image: a, networks: [back], ports: ["127.0.0.1:5433:5432", "53:53/udp", "192.168.1.9:80:80", "7000-7200:7000-7200"]}
networks: {back: }`)
	const mac = "02:c7:1a:5d:01:d1" // routers remember it, so no release may derive another
	hub := serviceOf(t, in, "hub")
	equal(t, "device", hub.App.Devices["eth1"], files{"type": "nic", "nictype": "macvlan", "parent": "enp3s0", "name": "eth1", "hwaddr": mac})
	equal(t, "localhost", hub.App.Container.Options.Network.LocalPorts, []launcher.LocalPort{
		{Protocol: "tcp", Address: "127.0.0.1", Listen: 5433, Host: "shop-db", Target: 5432, Count: 1},
		{Protocol: "udp", Listen: 53, Host: "shop-db", Target: 53, Count: 1},
	})
	equal(t, "reaches", hub.Reaches, []string{"db"})
	equal(t, "names", len(hub.Segment.Networks["shop_back"]) > 0, true)

	in.HostNetwork.Addresses = map[string]netip.Prefix{"hub": netip.MustParsePrefix("192.168.1.50/24")}
	equal(t, "fixed", *serviceOf(t, in, "hub").App.Container.Options.Network.LAN, launcher.LAN{Address: "192.168.1.50/24"})
}

func TestAMacvlanNetworkHasItsParentAndAddressInTheFile(t *testing.T) {
	in := project(t, `services:
  dns: {image: a, networks: {lan: {ipv4_address: 192.168.20.53, mac_address: "02:00:00:00:00:AA"}}}
networks:
  lan: {driver: macvlan, driver_opts: {parent: eth0.20}, ipam: {config: [{subnet: 192.168.20.0/24, gateway: 192.168.20.254}]}}`)
	in.HostNetwork.Parent = ""
	dns := serviceOf(t, in, "dns")
	equal(t, "device", dns.App.Devices["eth1"], files{
		"type": "nic", "nictype": "macvlan", "parent": "eth0", "vlan": "20", "name": "eth1", "hwaddr": "02:00:00:00:00:aa",
	})
	equal(t, "place", *dns.App.Container.Options.Network.LAN, launcher.LAN{Address: "192.168.20.53/24", Gateway: "192.168.20.254"})
	equal(t, "the bridge has another subnet", dns.Segment.Gateway.IsValid(), false)
}

func TestServicesShareTheNetworkOfAVPNOnceItIsHealthy(t *testing.T) {
	in := project(t, `services:
  a: {image: a, network_mode: "service:b"}
  b: {image: a, network_mode: "container:gluetun"}
  vpn: {image: a, container_name: gluetun, cap_add: [NET_ADMIN], networks: [edge], ports: ["80:80"]}
networks: {edge: {external: true}}`)
	a, vpn := serviceOf(t, in, "a"), serviceOf(t, in, "vpn")
	equal(t, "joins", a.App.Container.Options.Network.JoinedInstance, "shop-vpn")
	equal(t, "bridge", a.Segment.Index, vpn.Segment.Index)
	equal(t, "may start early", serviceOf(t, in, "b").Loose, nil)
	equal(t, "lends", vpn.App.Container.Options.Network.Lends, launcher.LendsWhenHealthy)
	equal(t, "is never replaced alone", vpn.Followed, true)
	equal(t, "unguarded", []bool{vpn.LacksTunnelCheck(Image{}), vpn.LacksTunnelCheck(Image{HasHealthCheck: true})}, []bool{true, false})
	_, gate := vpn.WithImage(Image{})
	equal(t, "gate", gate.Text, "it keeps running")
}

func TestANetworkThatCannotWorkSaysWhatToDo(t *testing.T) {
	for text, want := range (files{
		`a: {image: a, network_mode: "container:other"}`:                                    "Add the Compose file with that container",
		`a: {image: a, network_mode: "service:b", ports: ["80:80"]}, b: {image: a}`:         "Move that key to b",
		`a: {image: a, network_mode: "service:b"}, b: {image: a, scale: 2}`:                 "Run one replica",
		`a: {image: a, network_mode: "service:b"}, b: {image: a, scale: 0}`:                 "Enable that service",
		`a: {image: a, network_mode: "container:shop-a-1"}`:                                 "cycle",
		`a: {image: a, network_mode: host, scale: 2}`:                                       "Run one replica",
		`a: {image: a, networks: [ip]}`:                                                     "set its driver to macvlan",
		`a: {image: a, networks: {lan: {ipv4_address: 10.0.0.1}}}`:                          "Correct it, or the network's ipam",
		`a: {image: traefik, volumes: ["/var/run/docker.sock:/var/run/docker.sock"]}`:       "docker_socket = homelabops_docker_socket.home.id",
		`a: {image: containrrr/watchtower, volumes: ["/run/docker.sock:/run/docker.sock"]}`: "follow_tags",
		`a: {image: nextcloud/all-in-one, use_api_socket: true}`:                            "it creates containers",
	}) {
		_, err := Load(t.Context(), project(t, "services: {"+text+"}\nnetworks: {ip: {driver: ipvlan}, lan: {driver: macvlan}}"))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

func TestLabelsShowNoValueOfASecretOrAnEnvFile(t *testing.T) {
	in := input(t, files{
		".env": "PRIVATE=hunter2\nWHOLE=hunter2=hunter2\nYES=true", "more/.env": "INNER=hunter2",
		"more/compose.yaml": "services: {inner: {image: a, labels: {a: '${INNER}'}}}",
		"compose.yaml": `include: [more/compose.yaml]
x-labels: &labels {merged: "x${PRIVATE}"}
services:
  list:
    image: a
    environment: [KEY]
    labels: ["a=${PUBLIC} $$x", "${COMPOSE_PROJECT_NAME}.b=${PRIVATE}", "c.${PRIVATE}=1", "${WHOLE}", "d=${KEY}", "e=${UNSET:-x}", "f.${KEY}"]
  map: {image: a, label_file: a.labels, labels: {<<: *labels, a: "${YES}", b: true}}
  child: {extends: list}`,
	})
	in.Variables, in.Secrets = files{"PUBLIC": "shown"}, []string{"KEY"}
	const list = "${WHOLE}:- a:shown $x c.${PRIVATE}:- d:- e:x f.${KEY}:- shop.b:-"
	for name, want := range (files{"list": list, "child": list, "map": "a:- b:true label_file:- merged:-", "inner": "a:-"}) {
		shown := files{}
		for label, value := range serviceOf(t, in, name).Labels {
			shown[label] = "-"
			if value != nil {
				shown[label] = *value
			}
		}
		equal(t, name, fmt.Sprint(shown), "map["+want+"]")
	}
}

func TestMACAddressReadOnlyTmpfsAndBareVariableTakeEffect(t *testing.T) {
	all := web("mac_address: 02:42:ac:11:00:02", "tmpfs: [/a:ro]", "env_file: [{path: raw.env, format: raw}]", "labels: [a=b]")
	all["raw.env"], all[".env"] = "BARE\n", "BARE=1"
	web := load(t, input(t, all)).Services[0]
	equal(t, "honoured", fmt.Sprint(web.NIC, web.App.Container.Options.ReadOnlyTmpfs, web.App.Environment), "map[hwaddr:02:42:ac:11:00:02] [/a] map[BARE:1]")
}
