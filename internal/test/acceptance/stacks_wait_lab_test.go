//go:build lab

package acceptance_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// In waitingFile, version 3 exits at once.
const waitingFile = `services:
  web: {image: "example/service:${TAG}", restart: always, ports: ["39781:8080"], environment: {STANDIN_FAILS: 1}, networks: [waiting]}
networks: {waiting: {external: true}}
`

const waitingProxy = `services:
  proxy: {image: "nginx:1.28.0", restart: always, ports: ["39782:80"], networks: [waiting], configs: [{source: site, target: /etc/nginx/conf.d/default.conf}]}
configs:
  site: {content: "server { resolver 127.0.0.11 ipv6=off valid=1s; location /release { set $$to web; proxy_pass http://$$to:8080; } }"}
networks: {waiting: {external: true}}
`

func TestOfficialClientsWait(t *testing.T) {
	s, far := newStage(t), lab.NewNeighbour(t)
	run := s.cli()
	run.file("blog/compose.yaml", waitingFile)
	run.file("door/compose.yaml", waitingProxy)
	config := func(tag int, rollout string) string {
		blog := strings.Replace(stack("blog", fmt.Sprintf("variables = { TAG = %d }", tag)), quickStack, "rollout = { "+rollout+" }", 1)
		return s.provider() + stack("door") + blog
	}
	run.apply(config(1, `min_healthy_time = "0s"`))

	// visit returns the failures at the port, and in all.
	visit := func(change func()) (atPort, inAll int) {
		var visitors []*load.Load
		for _, address := range []string{far.Server + ":39781", far.Server + ":39782"} {
			visitors = append(visitors, load.StartVisitors(t.Context(), far.Dial, "http://"+address+"/release"))
		}
		other := load.StartVisitors(t.Context(), far.Dial, "http://"+far.Server+":39783/")
		change()

		if closed := other.Stop(); closed.Slowest > 5*time.Second {
			t.Errorf("clients of another port have waited: %s", closed)
		}
		port, proxy := visitors[0].Stop(), visitors[1].Stop()
		t.Logf("at the port: %s\nbehind nginx: %s", port, proxy)
		return port.Failed, port.Failed + proxy.Failed
	}
	const inFlight = 6 // a request that is under way at the stop fails, and on a busy machine some are

	for _, step := range []func(){
		func() { says(t, run.applies(config(2, `min_healthy_time = "3s"`)), "Clients wait.") },
		func() {
			says(t, run.fails(config(3, `min_healthy_time = "3s"`)), "Rolled back", "the migration failed")
		},
		func() { run.apply(config(1, `min_healthy_time = "0s", client_wait = "2m"`)) },
		func() {
			says(t, run.fails(config(3, `min_healthy_time = "0s"`)), "Rolled back", "the migration failed")
		},
	} {
		if _, failed := visit(step); failed > inFlight {
			t.Errorf("%d requests have failed", failed)
		}
	}

	// The last wait replaces the earlier ones, and ends by itself.
	if failed, _ := visit(func() { run.apply(config(2, `min_healthy_time = "5s", client_wait = "1s"`)) }); failed < 40 {
		t.Errorf("only %d requests were refused after the wait", failed)
	}
	run.destroy()
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Second)
	defer stop()
	if _, err := far.Dial(ctx, "tcp", net.JoinHostPort(far.Server, "39781")); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("after the destroy, a client gets: %v", err)
	}
}
