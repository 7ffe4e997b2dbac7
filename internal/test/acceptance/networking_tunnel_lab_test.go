//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// tunnelFile has a VPN that needs some seconds before it closes the direct way, as Gluetun does. The client sends to FAR all the time.
const tunnelFile = `services:
  vpn:
    image: home
    container_name: gluetun
    restart: always
    cap_add: [NET_ADMIN]
    ports: ["39273:8080"]
    healthcheck: {test: "ping -c 1 -W 1 172.31.73.1 && ${HEALTHY:-true}"}
    environment: {RELEASE: "${RELEASE:-1}"}
    entrypoint: [sh, -ec]
    command:
      - |
        sleep 3
        gateway=$$(ip route | awk '/^default/ { print $$3 }')
        ip route add SERVER via $$gateway
        ip route del default
        echo nameserver 172.31.73.1 >/etc/resolv.conf
        exec openvpn --dev tun --dev-node /dev/tunnel --disable-dco --ifconfig 172.31.73.2 172.31.73.1 --remote SERVER 39274 --nobind --route 0.0.0.0 0.0.0.0
  client:
    image: home
    restart: always
    network_mode: container:gluetun
    volumes: [data:/data]
    environment: {STOP: "echo $$SIGNAL >>/data/stops", FIRST: "while :; do timeout 1 nslookup a.example FAR & sleep 0.05; done >/dev/null 2>&1 &"}
volumes: {data: }
`

// exitFile is the other end. It has the address FAR too, and counts what arrives for it.
const exitFile = `services:
  vpn:
    image: home
    restart: always
    ports: ["39274:1194/udp"]
    entrypoint: [sh, -ec]
    command: ["ip address add FAR/32 dev lo; exec openvpn --dev tun --dev-node /dev/tunnel --disable-dco --ifconfig 172.31.73.1 172.31.73.2 --float"]
`

// eventually returns the first output of a command in an instance that is good. The instance may be restarting.
func (s *stage) eventually(instance, command string, good func(string) bool) string {
	s.t.Helper()
	var (
		out string
		err error
	)
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		ctx, stop := context.WithTimeout(s.t.Context(), 20*time.Second)
		out, err = s.Incus(ctx, "exec", "--project", s.project, instance, "--", "sh", "-c", command)
		stop()
		if out = strings.TrimSpace(out); err == nil && good(out) {
			return out
		}
	}
	log, _ := s.Incus(s.t.Context(), "console", "--project", s.project, instance, "--show-log")
	s.t.Fatalf("%s in %s prints %q (%v)\n%s\n%s", command, instance, out, err, s.incus("list"), log)
	return ""
}

func TestOfficialNothingLeavesOutsideATunnel(t *testing.T) {
	s, far := newStageOn(t, lab.AttachAlone(t)), lab.NewNeighbour(t)
	var outside atomic.Int64
	port := far.ListenUDP(t, &net.UDPAddr{Port: 53})
	go func() {
		for _, err := port.Read(make([]byte, 512)); err == nil; _, err = port.Read(make([]byte, 512)) {
			outside.Add(1)
		}
	}()
	run, fill := s.cli(), strings.NewReplacer("SERVER", far.Server, "FAR", far.Address)
	run.file("exit/compose.yaml", fill.Replace(exitFile))
	run.file("media/compose.yaml", fill.Replace(tunnelFile))
	const device = `overrides = { vpn = { devices = { tun = { type = "unix-char", source = "/dev/net/tun", path = "/dev/tunnel" } } } }` // ours is private
	config := func(variables string) string {
		media := stack("media", device, "variables = {"+variables+"}", "depends_on = [homelabops_stack.exit]")
		return s.provider() + stack("exit", device) + strings.Replace(media, `"3m"`, `"40s"`, 1)
	}
	flows := func(when string) {
		t.Helper()
		const count = "cat /sys/class/net/tun0/statistics/rx_packets"
		s.eventually("media-client", "cat /etc/resolv.conf; ip -o link | grep -q tun0", func(out string) bool { return out == "nameserver 172.31.73.1" })
		before, _ := strconv.Atoi(s.eventually("exit-vpn", count, func(string) bool { return true }))
		now := s.eventually("exit-vpn", count, func(out string) bool { n, _ := strconv.Atoi(out); return n > before+20 })
		if t.Logf("%s: %s packets through the tunnel, %d outside", when, now, outside.Load()); outside.Load() > 0 {
			t.Fatal("packets have left outside the tunnel")
		}
	}
	run.apply(config(""))
	flows("created")
	run.settled()
	s.prints("media-client", "grep -c cgroup2 /proc/self/mountinfo; touch /new && ls -d /sys/devices/system", "1\n/sys/devices/system")
	s.prints("media-client", "hostname; "+fetch("localhost:8080"), "media-vpn\nanswer")
	s.prints("exit-vpn", "ping -c 1 172.31.73.2 >/dev/null; "+fetch("172.31.73.2:8080"), "answer")
	if err := knock("tcp 127.0.0.1:39273"); err != nil {
		t.Errorf("the port of the VPN doesn't reach the client: %v", err)
	}

	run.apply(config("RELEASE = 2"))
	flows("updated")
	run.rollsBack(config(`RELEASE = 3, HEALTHY = "false"`), `in media-vpn: exit code 1`)
	flows("rolled back")

	stops := s.shows("media-client", "wc -l </data/stops")
	if _, err := runShell(fmt.Sprint("kill -KILL ", s.pidOf("media-vpn"))); err != nil {
		t.Fatal(err)
	}
	s.eventually("media-client", "wc -l </data/stops", func(out string) bool { return out != strings.TrimSpace(stops) }) // it was stopped cleanly
	flows("killed")

	s.incus("stop", "media-vpn")
	s.eventually("media-client", "ip -o link | cut -d : -f 2", func(out string) bool { return out == "lo" })
	s.incus("start", "media-vpn")
	flows("stopped and started")

	if err := s.Reboot(t.Context()); err != nil {
		t.Fatal(err)
	}
	flows("rebooted")
	run.write(config("RELEASE = 2"))
	run.settled()

	s.shows("media-vpn", "ip route replace "+far.Address+" via $(ip route | awk '/^"+far.Server+" / { print $3 }') && echo direct")
	s.eventually("media-client", "true", func(string) bool { return outside.Load() > 0 }) // the neighbour would have noticed
	run.destroy()
}

func (s *stage) pidOf(instance string) string {
	s.t.Helper()
	return strings.TrimSpace(s.incus("list", "^"+instance+"$", "--format", "csv", "--columns", "p"))
}
