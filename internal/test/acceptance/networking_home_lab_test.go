//go:build lab

package acceptance_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
)

// homeFile has a service with the real Avahi, which calls itself player.local.
const homeFile = `services:
  player:
    image: home
    restart: always
    network_mode: host
    healthcheck: {test: "wget -q -O - localhost:39275 && test -e /run/avahi-daemon/socket"}
    environment: {RELEASE: "${RELEASE:-1}", FIRST: "mkdir -p /run/avahi-daemon; avahi-daemon --no-drop-root --no-chroot --no-rlimits &"}
    depends_on: [db]
  db:
    image: home
    restart: always
    ports: ["127.0.0.1:39275:8080", "39276:5353/udp"]
    volumes: [data:/data]
    environment:
      FIRST: >-
        rm -rf /run/avahi-daemon; mkdir -p /run/avahi-daemon; sed -i s/player/db/ /etc/avahi/avahi-daemon.conf;
        avahi-daemon --no-drop-root --no-chroot --no-rlimits &
volumes: {data: }
`

// brokerFile is another project, which the player knows under the server's address.
const brokerFile = `services: {broker: {image: home, restart: always, ports: ["39278:8080"]}}`

// lookUp returns a command substitution for the address of a name. The static busybox can't load the image's module for mDNS.
func lookUp(name string) string { return "$(getent ahostsv4 " + name + " | awk '{ print $1; exit }')" }

var mDNS = &net.UDPAddr{IP: net.IPv4(224, 0, 0, 251), Port: 5353}

// nameInDNS returns NAME.local with the type A and the class IN.
func nameInDNS(name string) []byte {
	return fmt.Appendf(nil, "%c%s\x05local\x00\x00\x01\x00\x01", len(name), name)
}

// answerMDNS makes a neighbour printer.local.
func answerMDNS(t *testing.T, n lab.Neighbour) {
	conn := n.ListenUDP(t, mDNS)
	header := []byte{0, 0, 0x84, 0, 0, 0, 0, 1, 0, 0, 0, 0}
	answer := slices.Concat(header, nameInDNS("printer"), []byte{0, 0, 0, 120, 0, 4}, netip.MustParseAddr(n.Address).AsSlice())
	go func() {
		packet := make([]byte, 1500)
		for size, err := conn.Read(packet); err == nil; size, err = conn.Read(packet) {
			if packet[2]&0x80 == 0 && bytes.Contains(packet[:size], []byte("\x07printer")) {
				_, _ = conn.WriteTo(answer, mDNS) // Avahi asks again
			}
		}
	}()
}

// findPlayer returns the address that a neighbour learns for player.local.
func findPlayer(t *testing.T, n lab.Neighbour) string {
	t.Helper()
	conn := n.ListenUDP(t, &net.UDPAddr{IP: net.ParseIP(n.Address)})
	question := slices.Concat([]byte{0, 7, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0}, nameInDNS("player"))
	for range 60 {
		if _, err := conn.WriteTo(question, mDNS); err != nil {
			t.Fatal(err)
		}
		packet := make([]byte, 1500)
		_ = conn.SetReadDeadline(time.Now().Add(time.Second))
		if size, err := conn.Read(packet); err == nil {
			return net.IP(packet[size-4 : size]).String()
		}
	}
	t.Fatal("the neighbour doesn't find player.local")
	return ""
}

// discovery returns what the service and its neighbour see of each other. shell runs a command in the service.
func discovery(t *testing.T, n lab.Neighbour, shell func(command string) string) (seen, address string) {
	t.Helper()
	address = findPlayer(t, n)
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
	defer stop()
	conn, err := n.Dial(ctx, "tcp", address+":8080")
	if err == nil {
		err = conn.Close()
	}
	seen = fmt.Sprintf("the neighbour finds player.local, and connects: %t\n", err == nil) + shell(`getent ahostsv4 printer.local | awk '{ print $1; exit }'
		ip route get 239.255.255.250 | grep -o 'src [0-9.]*'; ip route get 203.0.113.1 | grep -o 'via [0-9.]*'
		wget -q -O - localhost:39275; nslookup -type=a db.local 127.0.0.1:39276 2>&1 | grep -c 'timed out\|refused'
		timeout 10 wget -q -O - `+n.Server+`:39278; true`)
	return strings.NewReplacer(address, "OWN", n.Address, "NEIGHBOUR").Replace(strings.TrimSpace(seen)), address
}

func TestOfficialDockerHomeNetwork(t *testing.T) {
	s, engine := newStage(t), docker.Start(t, "library/home")
	run := s.cli()
	ours := lab.NewNeighbour(t)
	theirs := lab.NewNeighbour(t)
	theirs.MoveServer(t, engine.Pid())
	ours.ServeDHCP(t)
	answerMDNS(t, theirs)
	answerMDNS(t, ours)
	run.file("house/compose.yaml", homeFile)
	run.file("broker/compose.yaml", brokerFile)
	must := func(out string, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	must(engine.Compose(t.Context(), filepath.Join(run.w.Dir, "house"), "up", "--detach", "--pull", "never"))
	must(engine.Compose(t.Context(), filepath.Join(run.w.Dir, "broker"), "up", "--detach", "--pull", "never"))
	want, _ := discovery(t, theirs, func(command string) string {
		return must(engine.Run(t.Context(), "docker", "exec", "house-player-1", "sh", "-c", command))
	})
	t.Logf("in Docker:\n%s", want)
	if !strings.Contains(want, "true\nNEIGHBOUR\nsrc OWN\nvia NEIGHBOUR\nanswer") {
		t.Fatal("the file doesn't work in Docker")
	}
	const rehearsed = "after a rehearsed update"
	apply := func(when, network string, more ...string) (address, mac string) {
		t.Helper()
		const output = `output "player" { value = [for s in [homelabops_stack.house.services.player] : "${s.home_address} ${s.mac_address}"][0] }`
		config := stack("house", append(more, "host_network = {"+network+"}")...)
		config = strings.Replace(config, "rollout = {", "rollout = { rehearse = "+fmt.Sprint(when == rehearsed)+",", 1)
		run.apply(s.provider() + stack("broker") + config + output)
		got, address := discovery(t, ours, func(command string) string { return s.shows("house-player", command) })
		mac = strings.TrimSpace(s.shows("house-player", "cat /sys/class/net/eth1/address"))
		shown, err := run.w.Command(t.Context(), "output", "-raw", "player").Output()
		if t.Logf("%s, at %s with %s:\n%s", when, address, mac, got); got != want || must(string(shown), err) != address+" "+mac {
			t.Errorf("that differs from Docker, or from the attributes %s", shown)
		}
		s.prints("house-player", fetch(lookUp("db")+":8080"), "answer")
		s.prints("house-db", fetch(lookUp("player")+":8080"), "answer")
		run.settled()
		return address, mac
	}
	parent := fmt.Sprintf("parent = %q", ours.Parent())
	first, mac := apply("with DHCP", parent)
	if address, again := apply(rehearsed, parent, `variables = { RELEASE = 2 }`); address != first || again != mac {
		t.Error("the update has changed the addresses")
	}
	run.destroy()

	bridge := fmt.Sprintf("parent = %q", ours.Bridge(t))
	if address, again := apply("created again, on a bridge", bridge); address != first || again != mac {
		t.Error("the new stack has other addresses")
	}
	if err := knock("tcp " + first + ":8080"); err != nil {
		t.Errorf("the server doesn't reach the service on its bridge: %v", err)
	}

	run.file("house/compose.yaml", strings.Replace(homeFile, "network_mode: host", `ports: ["39277:8080"]`+"\n    network_mode: host", 1))
	fixed := fmt.Sprintf(`%s, gateway = %q, addresses = { player = "%s/24" }`, bridge, ours.Address, ours.Host(50))
	if address, _ := apply("with a fixed address and a port", fixed); address != ours.Host(50) {
		t.Error("the service hasn't got its address")
	}
	conn, err := ours.Dial(t.Context(), "tcp", ours.Server+":39277")
	if err != nil || conn.Close() != nil {
		t.Errorf("the published port doesn't answer the neighbour: %v", err)
	}
	run.destroy()
}
