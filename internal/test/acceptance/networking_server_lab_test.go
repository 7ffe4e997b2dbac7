//go:build lab

package acceptance_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
)

// changeServer runs a script in the namespaces of tools/incus7, and undo after the test.
func changeServer(t *testing.T, script, undo string) {
	t.Helper()
	if os.Getenv("HOMELABOPS_LAB_ISOLATED") == "" {
		t.Fatal("this test changes the server, so it must run in tools/incus7")
	}
	t.Cleanup(func() { mustShell(t, undo) })
	mustShell(t, script)
}

// fromNetworkingGuide returns the first block of code below a heading.
func fromNetworkingGuide(t *testing.T, heading string) string {
	t.Helper()
	guide, err := os.ReadFile("../../../templates/guides/networking.md")
	block := regexp.MustCompile("(?s)# " + heading + "\n.*?```\\w+\n(.*?)```").FindSubmatch(guide)
	if block == nil {
		t.Fatalf("the guide has no code below %q: %v", heading, err)
	}
	return string(block[1])
}

// TestOfficialStackBehindAFirewall has the settings that Docker leaves on a server.
func TestOfficialStackBehindAFirewall(t *testing.T) {
	s := newStageOn(t, lab.AttachAlone(t))
	other := lab.NewNeighbour(t)
	tools := t.TempDir()
	system, err := image.Builder{Log: os.Stderr}.Build(t.Context(), image.Docker()) // for its iptables
	if err != nil {
		t.Fatal(err)
	}
	iptables := "iptables() { chroot " + tools + " /usr/sbin/iptables \"$@\"; }\n"
	changeServer(t, "mount -o loop,ro "+system.Rootfs+" "+tools, "umount "+tools)
	changeServer(t, iptables+"iptables -P FORWARD DROP", "nft delete table ip filter")
	changeServer(t, fromNetworkingGuide(t, "A neighbour's public address"), "sysctl net.bridge.bridge-nf-call-iptables=0")
	run, silent := s.cli(), words("Warning: Published port doesn't answer")
	apply := func(ports, alias string) string {
		run.file("shop/compose.yaml", `services:
  web: {image: "example/service:1", restart: always, ports: [`+ports+`]}
  client: {image: "example/service:1", restart: always, container_name: `+alias+`}`)
		return run.applies(s.provider() + stack("shop"))
	}
	out := apply(`"39210:8080"`, "first")
	if _, err := ask(t.Context(), other.Dial, "http://"+other.Server+":39210/name", ""); err == nil || !silent.MatchString(out) {
		t.Fatalf("want a closed port (%v) and a warning:\n%s", err, out)
	}
	t.Log(out[silent.FindStringIndex(out)[0]:])
	changeServer(t, iptables+fromNetworkingGuide(t, "A firewall on the server"), "")
	answers(t, other.Dial, "http://"+other.Server+":39210/name", "shop-web")
	s.prints("shop-client", fetch(other.Server+":39210/name"), "shop-web")

	for setting, port := range []string{"39211", "39212"} { // the new name changes the bridge, which forgets the quiet service
		changeServer(t, fmt.Sprint("sysctl net.bridge.bridge-nf-call-iptables=", setting), "")
		out = apply(`"`+port+`:8080"`, "b"+port)
		if _, err := ask(t.Context(), other.Dial, "http://"+other.Server+":"+port+"/name", ""); err != nil || silent.MatchString(out) {
			t.Errorf("want an open port (%v) and no warning:\n%s", err, out)
		}
	}
	run.destroy()
}

// listenOutside serves a page at an address, and becomes the server's name server. asked reports whether a question had a label.
func listenOutside(t *testing.T, address string) (asked func(label string) bool) {
	page, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	names, err := net.ListenPacket("udp", "127.0.0.77:53")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = page.Close(), names.Close() })
	changeServer(t, "echo nameserver 127.0.0.77 >>/etc/resolv.conf", "sed -i /127.0.0.77/d /etc/resolv.conf")
	go func() {
		_ = http.Serve(page, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "outside") }))
	}()
	var labels sync.Map
	go func() {
		for question := make([]byte, 1500); ; {
			n, from, err := names.ReadFrom(question)
			if err != nil {
				return
			}
			labels.Store(strings.ToLower(string(question[13:][:question[12]])), true)
			question[2], question[3] = 0x81, 0x83 // NXDOMAIN
			_, _ = names.WriteTo(question[:n], from)
		}
	}()
	return func(label string) bool { _, was := labels.Load(label); return was }
}

// TestOfficialStackGetsAnInternalNetwork also has a server that routes 10.0.0.0/8 elsewhere.
func TestOfficialStackGetsAnInternalNetwork(t *testing.T) {
	s, other := newStageOn(t, lab.AttachAlone(t)), lab.NewNeighbour(t)
	changeServer(t, "ip route add 10.0.0.0/8 via "+other.Address, "ip route delete 10.0.0.0/8")
	run, outside := s.cli(), other.Server+":39220"
	asked := listenOutside(t, outside)
	run.file("shop/site", "server { listen 80; listen 8888; location / { proxy_pass http://"+outside+"; } }")
	run.file("shop/vpn.yaml", strings.ReplaceAll(fromNetworkingGuide(t, "The proxy of a VPN"), "8080:8080", "39221:8080"))
	config := func(tag int, mode, files string, more ...string) string {
		run.file("shop/compose.yaml", fmt.Sprintf(`services:
  vpn: {image: %q, restart: always, volumes: ["./site:/etc/nginx/conf.d/default.conf:ro"]}
  client:
    image: example/service:%d
    environment: {STANDIN_FAILS: 1}
    network_mode: %s
    depends_on: [vpn]
    healthcheck: {test: "wget -Y off -O - http://vpn && wget -Y off -O - http://shop-vpn"}`, proxyImage, tag, mode))
		return s.provider() + strings.Replace(stack("shop", more...), `.yaml"]`, `.yaml", `+files+"]", 1)
	}
	ways := fmt.Sprintf("unset http_proxy; %s; ping -c 1 -W 5 %s >/dev/null && echo open || echo closed", fetch(outside), other.Address)
	run.refuses(config(1, "container:other", ""), "the stack has no such container")
	run.apply(config(1, "bridge", ""))
	run.rollsBack(config(3, "service:vpn", `"shop/vpn.yaml"`), failedMigration)
	s.prints("shop-client", "hostname -i | cut -d . -f 1; "+ways, "172\noutside\nopen")

	run.apply(config(2, "service:vpn", `"shop/vpn.yaml"`, `subnet = "172.30.6.0/24"`))
	run.settled()
	s.prints("shop-client", "hostname -i | cut -d . -f 1-3; "+fetch(outside)+"; "+ways, "172.30.6\noutside\nclosed\nclosed")
	s.prints("shop-client", "unset http_proxy; "+fetch("secret.example.net")+"; "+fetch("secret.vpn"), "closed\nclosed")
	s.prints("shop-vpn", "bash -c ': </dev/tcp/public.client/80' 2>/dev/null; echo asked", "asked")
	if asked("secret") || !asked("public") {
		t.Errorf("questions have left the internal network: %t, and the other one: %t", asked("secret"), asked("public"))
	}
	answers(t, other.Dial, "http://"+other.Server+":39221/release", "2")
	run.destroy()
}
