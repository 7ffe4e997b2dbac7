//go:build lab

package acceptance_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// needyService is healthy only if it reaches a port of the server. Release 3 passes that check, and ends during its health gate.
const needyService = `    image: "example/service:${TAG}"
    restart: always
    entrypoint: [sh, -c, "[ $$RELEASE != 3 ] || (sleep 8; kill 1) & exec service"]
    healthcheck: {test: [CMD, timeout, "2", wget, -q, -O, "-", "http://${SERVER}:%d/release"], interval: 2s}
    volumes: [data:/cache]
`

// nginxFor returns a service that publishes a port, and forwards it to an address.
func nginxFor(port int, to, more string) string {
	return fmt.Sprintf(`  proxy: {image: "nginx:1.28.0", restart: always, ports: ["%d:80"],
    configs: [{source: site, target: /etc/nginx/conf.d/default.conf}], %s}
configs:
  site: {content: "upstream to { server %s max_fails=0; keepalive 4; }
    server { location /release { proxy_http_version 1.1; proxy_set_header Connection ''; proxy_pass http://to; } }"}
`, port, more, to)
}

// needyStacks has a service that needs its own port, one that needs its proxy's, and two that need each other's. door forwards to the first.
var needyStacks = map[string]string{
	"own":   fmt.Sprintf(needyService, 39791) + `    ports: ["39791:8080"]` + "\n",
	"front": fmt.Sprintf(needyService, 39792) + nginxFor(39792, "web:8080", "depends_on: [web]"),
	"left":  fmt.Sprintf(needyService, 39794) + `    ports: ["39793:8080"]` + "\n",
	"right": fmt.Sprintf(needyService, 39793) + `    ports: ["39794:8080"]` + "\n",
	"door":  `    image: "example/service:1"` + "\n" + nginxFor(39795, "${SERVER}:39791", `environment: {TAG: "${DOOR}"}`),
}

type needyHome struct {
	*stage
	run *cli
	far lab.Neighbour
}

func newNeedyHome(t *testing.T) needyHome {
	s := newStageOn(t, lab.AttachAlone(t)) // it flushes the firewall
	h := needyHome{s, s.cli(), lab.NewNeighbour(t)}
	for name, services := range needyStacks {
		h.run.file(name+"/compose.yaml", "volumes: {data: }\nservices:\n  web:\n"+services)
	}
	return h
}

// config has default settings.
func (h needyHome) config(tag, door int, names ...string) string {
	config := h.provider()
	for _, name := range names {
		config += strings.Replace(stack(name, fmt.Sprintf("variables = { TAG = %d, DOOR = %d, SERVER = %q }", tag, door, h.far.Server)), quickStack, "", 1)
	}
	return config
}

// hides fails the test if a client gets an answer of a release during a change.
func (h needyHome) hides(release string, change func()) {
	h.t.Helper()
	visitors := map[int]*load.Load{}
	for port := 39791; port <= 39795; port++ {
		visitors[port] = load.StartFrom(h.t.Context(), h.far.Dial, fmt.Sprintf("http://%s:%d/release", h.far.Server, port), 1)
	}
	change()

	for port, v := range visitors {
		for body, count := range v.Stop().Bodies {
			if strings.TrimSpace(body) == release {
				h.t.Errorf("%d clients have reached release %s at port %d", count, release, port)
			}
		}
	}
}

func TestOfficialUpdatesReachTheirClosedPorts(t *testing.T) {
	h := newNeedyHome(t)
	all := []string{"own", "front", "left", "right", "door"}
	h.run.apply(h.config(1, 1, all...))
	h.run.apply(h.config(2, 1, all...))

	t.Log("broken versions stay hidden, also behind a proxy that is updated with them")
	h.hides("3", func() {
		out := h.run.fails(h.config(3, 2, all...))
		if got := strings.Count(out, "Error: Rolled back"); got != 4 || strings.Contains(out, "Rollback failed") {
			t.Errorf("want 4 rollbacks, got %d:\n%s", got, out)
		}
		says(t, out, "The published ports (39791/tcp) were closed to clients from")
		t.Log(out[strings.LastIndex(out, "Error: Rolled back"):])
	})

	t.Log("a kill, a flush and a restart let no client in")
	some := []string{"own", "door"}
	h.run.apply(h.config(2, 2, some...))
	h.hides("1", func() {
		h.run.write(h.config(1, 2, some...))
		h.run.killAt("is healthy and must stay healthy")
		ownPort := "timeout 2 wget -q -O - http://" + h.far.Server + ":39791/release || echo closed"
		answers := func(got string) bool { return strings.TrimSpace(got) == "1" }

		h.eventually("own-web", ownPort, answers)
		changeServer(t, "nft flush ruleset", "true")
		h.incus("restart", "own-web") // brings back the rules of Incus for the port
		h.eventually("own-web", ownPort, answers)
	})
	h.expireLocks()
	h.run.applies(h.config(1, 2, some...))
	h.onServer("network", "set", h.Network(), "ipv4.firewall=true")
	h.onServer("network", "unset", h.Network(), "ipv4.firewall")
	h.run.apply("")

	h.run.destroy()
}

// slowAnswer stops listening at its signal, and then finishes a request that takes 15 seconds.
const slowAnswer = `volumes: {data: }
configs:
  slow: {content: "#!/bin/sh\ntouch /tmp/busy; sleep 15; printf 'Content-Type: text/plain\\r\\n\\r\\ndone'; rm /tmp/busy\n"}
services:
  web:
    image: "example/service:${TAG}"
    restart: always
    stop_grace_period: 60s
    entrypoint:
      - sh
      - -c
      - |
        echo $$RELEASE >/www/release; httpd -f -p 8080 -h /www & trap "kill $$!" TERM; wait
        while [ -e /tmp/busy ]; do sleep 0.1; done; sleep 0.2
    configs: [{source: slow, target: /www/cgi-bin/slow, mode: 0755}]
    ports: ["127.0.0.1:39797:8080"]
    volumes: [data:/cache]
`

func TestOfficialRequestThroughARelayOutlastsTheStop(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	config := func(tag int) string {
		return s.provider() + stack("files", fmt.Sprintf("variables = { TAG = %d }", tag))
	}

	t.Log("a port that a program has is refused before the download")
	holder, err := net.Listen("tcp", "127.0.0.1:39797")
	if err != nil {
		t.Fatal(err)
	}
	run.file("files/compose.yaml", strings.Replace(slowAnswer, "example/service:${TAG}", "example/elsewhere:1", 1))
	says(t, run.fails(config(1)), "a process of the server already listens on TCP port 39797", "Nothing was changed")
	_ = holder.Close()
	run.file("files/compose.yaml", slowAnswer)
	run.apply(config(1))

	answer := make(chan string, 1)
	go func() {
		response, err := (&http.Client{Timeout: time.Minute}).Get("http://127.0.0.1:39797/cgi-bin/slow")
		if err != nil {
			answer <- err.Error()
			return
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		answer <- string(body)
	}()
	visitors := load.StartVisitors(t.Context(), nil, "http://127.0.0.1:39797/release")
	run.apply(config(2))

	if got := <-answer; got != "done" {
		t.Errorf("the slow request got %q", got)
	}
	got := visitors.Stop()
	t.Log(got)
	if got.Failed > 1 || got.Slowest < 3*time.Second { // one request may be under way at the signal
		t.Errorf("the other clients have not waited: %s", got)
	}
	run.destroy()
}
