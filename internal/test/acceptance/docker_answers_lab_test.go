//go:build lab

package acceptance_test

import (
	"encoding/json"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

const (
	hostModeDoor = `services:
  traefik:
    image: traefik:v3.7
    restart: always
    network_mode: host
    command: [--global.checknewversion=false, "--entrypoints.web.address=:80", --providers.docker.exposedbydefault=false]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]`
	routedService = `services:
  web:
    image: example/service:1
    restart: always
    labels: [traefik.enable=true, traefik.http.routers.%[1]s.rule=Host("%[1]s.home.test"), traefik.http.services.%[1]s.loadbalancer.server.port=8080]
    %[2]s`
)

// askSocket returns the answer of a server's socket for a path. shell runs a command on that server.
func (s *stage) askSocket(shell func(string) string, path string, answer any) {
	s.t.Helper()
	text := shell("curl --silent --unix-socket " + listing.ServerFile(s.project+"/home") + " 'http://docker" + path + "'")
	if err := json.Unmarshal([]byte(text), answer); err != nil {
		s.t.Fatalf("%v: %s", err, text)
	}
}

func TestOfficialDockerSocketWithHostModeAndCrashes(t *testing.T) {
	changeServer(t, "ip link add lan0 up type veth peer lan1 && ip link set lan1 up", "ip link delete lan0")
	s := privateStage(t)
	run := s.cli()
	run.file("door/compose.yaml", hostModeDoor)
	run.file("wiki/compose.yaml", fmt.Sprintf(routedService, "wiki", `entrypoint: [sh, -c, "[ ! -e /crash ] && exec service"]`))
	run.file("house/compose.yaml", fmt.Sprintf(routedService, "house", "network_mode: host"))
	lan := func(service string, host int) string {
		return fmt.Sprintf(`host_network = { parent = "lan0", addresses = { %s = "192.168.77.%d/24" } }`, service, host)
	}

	// The printed lines make the routes work.
	adviceFor := func(config string) string {
		run.write(s.provider() + socketResource + config)
		return regexp.MustCompile(`contents = .*`).FindString(run.planned())
	}
	house := stack("house", lan("web", 10), adviceFor(stack("house", lan("web", 10))))
	ofDoor := adviceFor(stack("door", withSocket, lan("traefik", 11)))
	ofDoor = strings.Replace(ofDoor, "443:443", "39443:443", 1) // the lab's registry has that port
	others := house + stack("wiki")
	run.apply(s.provider() + socketResource + others + stack("door", withSocket, ofDoor))
	run.settled()
	dial := toLoopback(new(net.Dialer).DialContext)
	answers(t, dial, "http://house.home.test:80/name", "house-web")
	answers(t, dial, "http://wiki.home.test:80/name", "wiki-web")

	// A service that crashes at each start doesn't count as running.
	s.inside("wiki-web", "touch /crash")
	_ = s.exec(t.Context(), "wiki-web", "kill 1") // the command may die with the container
	time.Sleep(25 * time.Second)
	states := map[container.ContainerState]int{}
	for range 60 {
		var inspected container.InspectResponse
		s.askSocket(func(command string) string { return mustShell(t, command) }, "/containers/wiki-web-1/json", &inspected)
		states[inspected.State.Status]++
		time.Sleep(500 * time.Millisecond)
	}
	if t.Logf("in a crash loop, the socket answers %v", states); states[container.StateRunning] > 0 {
		t.Error("the service counts as running")
	}
	s.incus("file", "delete", "wiki-web/crash")
	answers(t, dial, "http://wiki.home.test:80/name", "wiki-web")

	// The plan and status notice that the socket is gone.
	run.apply(s.provider() + others + stack("door", fmt.Sprintf("docker_socket = %q", s.project+"/home"), ofDoor))
	says(t, run.planned(), listing.MissingTitle)
	s.shellIn(run).types(0, "homelabops status", "the docker_socket of stack door doesn't exist")
	run.destroy()
}

func TestOnHostDockerSocketTellsTheUsedMemory(t *testing.T) {
	host := lab.AttachHost(t)
	s := newStageOn(t, host.OnPool(lab.HostLVM).Lab) // ZFS has a cache of its own
	run := s.cli()
	run.file("wiki/compose.yaml", fmt.Sprintf(routedService, "wiki", ""))
	run.apply(s.provider() + socketResource + stack("wiki"))
	s.inside("wiki-web", "dd if=/dev/urandom of=/file bs=1M count=64 conv=fsync")

	var stats container.StatsResponse
	s.askSocket(func(command string) string { return host.Shell(t, command) }, "/containers/wiki-web-1/stats?stream=0&one-shot=1", &stats)
	used := stats.MemoryStats.Usage - stats.MemoryStats.Stats["inactive_file"]

	script := "cd /sys/fs/cgroup/lxc.payload." + s.project + "_wiki-web; echo $(($(cat memory.current) - $(awk '/^inactive_file/ { print $2 }' memory.stat)))"
	own, err := strconv.ParseUint(strings.TrimSpace(host.Shell(t, script)), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the socket tells %d KiB used of %d KiB with the page cache, and the cgroup %d KiB", used>>10, stats.MemoryStats.Usage>>10, own>>10)
	if stats.MemoryStats.Stats["inactive_file"] == 0 || max(used, own)-min(used, own) > 8<<20 {
		t.Error("the socket counts the page cache as used")
	}
	run.destroy()
}
