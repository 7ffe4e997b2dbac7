//go:build lab

package bench

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
)

const (
	dockerPairs = 3
	// The ports are below those of outgoing connections.
	webPort, cachePort = "29000", "29001"
)

// keysOf has the keys of the services. The image example/service has a VOLUME, and probe has none.
var keysOf = map[string]string{
	"web":    `image: "example/service:${TAG}", ports: ["` + webPort + `:8080"], environment: {STANDIN_FAILS: 1}`,
	"db":     `image: "postgres:17.6", environment: {POSTGRES_PASSWORD: secret}, command: [postgres, -c, "listen_addresses=*"]`,
	"cache":  `image: probe, ports: ["` + cachePort + `:8080"], environment: {SETTING: "${SETTING}"}`,
	"search": `image: "example/service:1"`,
	"queue":  `image: "example/service:1"`,
}

type twinProject struct {
	what   string
	levels [][]string
}

var (
	threeServices = twinProject{"3 services", [][]string{{"db", "cache"}, {"web"}}}
	eightServices = twinProject{"8 services", [][]string{{"db", "cache"}, {"search", "queue"}, {"api", "worker"}, {"web", "cron"}}}
)

// composeFile returns a project in which each service depends on all of the level before it.
func composeFile(levels [][]string) string {
	text, before := "services:\n", []string{}
	for _, level := range levels {
		for _, name := range level {
			check := "pidof httpd"
			if name == "db" {
				check = "pg_isready -h 127.0.0.1"
			}
			text += fmt.Sprintf("  %s: {%s, restart: always, healthcheck: {test: %s, interval: 1s, retries: 60}, depends_on: {%s}}\n",
				name, cmp.Or(keysOf[name], "image: probe"), check, strings.Join(before, ", "))
		}
		before = nil
		for _, name := range level {
			before = append(before, name+": {condition: service_healthy}")
		}
	}
	return text
}

// twins is one project, as a stack and in Docker.
type twins struct {
	*rig
	docker *docker.Docker
	what   string
	stack  string // its name
}

func (w twins) set(tag, setting int) {
	w.must(w.Write("shop/.env", fmt.Sprintf("TAG=%d\nSETTING=%d\n", tag, setting)))
}

func (w twins) compose(arguments ...string) time.Duration {
	began := time.Now()
	_, err := w.docker.Compose(w.b.Context(), filepath.Join(w.Dir, "shop"), arguments...)
	w.must(err)
	return time.Since(began)
}

func (w twins) up() time.Duration { return w.compose("up", "--wait", "--pull", "never") }

// ask returns an error unless a web server answers. An address without a container sends no reset, so connect is the resolution of a downtime.
func ask(address string, connect time.Duration) error {
	conn, err := net.DialTimeout("tcp", address, connect)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(10 * connect))
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	_, err = conn.Read(make([]byte, 1))
	return err
}

const resolution = 15 * time.Millisecond

func (w twins) address(port string) string {
	return fmt.Sprint(w.lab.Record().Subnet.Gateway(), ":", port)
}

func (w twins) closedHere(port string, change func()) time.Duration {
	return w.downtime(func() bool { return ask(w.address(port), resolution) == nil }, change)
}

func (w twins) closedInDocker(port string) time.Duration {
	return w.downtime(func() bool {
		return w.docker.InNetwork(func() error { return ask("127.0.0.1:"+port, resolution) }) == nil
	}, func() { w.up() })
}

func (w twins) apply() { w.run(w.Apply) }

// measureLikeDocker measures a stack that opens its ports at the first passing check, and is watched afterwards.
func (w twins) measureLikeDocker(pair int) {
	var here, there time.Duration
	w.set(1, 1)
	inTurn(pair, func() { here = w.closedHere(webPort, w.apply) }, func() { there = w.up() })
	compareWithDocker(w.what+": first deployment, until the port answers", 1.2, here, there)
	inTurn(pair, func() { here = w.run(w.Plan).Took }, func() { there = w.up() })
	compareWithDocker(w.what+": a plan without changes", 1, here, there)

	w.set(2, 1)
	inTurn(pair, func() { here = w.closedHere(webPort, w.apply) }, func() { there = w.closedInDocker(webPort) })
	compareWithDocker(w.what+": downtime of an update with a restore point", map[string]float64{threeServices.what: 1.8}[w.what], here, there)

	w.set(2, 2)
	failed := 0.0
	other := func() bool {
		time.Sleep(50 * time.Millisecond)
		err := ask(w.address(webPort), time.Second)
		if err != nil {
			failed++
		}
		return err == nil
	}
	replaceAlone := func() { here = w.closedHere(cachePort, w.apply) }
	inTurn(pair, func() { w.downtime(other, replaceAlone) }, func() { there = w.closedInDocker(cachePort) })
	compareWithDocker(w.what+": downtime of a service that is replaced alone", 0, here, there)
	record(w.what+": failed requests to a service while another is replaced", "", 0, failed).section = besideDocker
}

// BenchmarkBesideDocker creates, plans and updates two projects, here and in a real Docker.
func BenchmarkBesideDocker(b *testing.B) {
	withTwins(b, `{ min_healthy_time = "0s", settle_time = "1s" }`, nil, twins.measureLikeDocker, threeServices, eightServices)
}

var twinImages = []string{"example/service", "library/probe:latest", "library/postgres:17.6"}

// withTwins measures each pair of some projects. further names more images for Docker.
func withTwins(b *testing.B, rollout string, further []string, measure func(w twins, pair int), projects ...twinProject) {
	engine, holder := docker.Start(b, slices.Concat(twinImages, further)...), newRig(b)
	const keepsImages = `services: {a: {image: probe}, b: {image: "example/service:1"}, c: {image: "postgres:17.6", entrypoint: ["true"]}}`
	holder.must(holder.Write("compose.yaml", keepsImages))
	holder.must(holder.Write("main.tf", "resource \"homelabops_stack\" \"held\" {\n  name = \"held\"\n  files = [\"compose.yaml\"]\n}\n"))
	holder.run(holder.Apply)
	for _, project := range projects {
		for pair := range dockerPairs {
			w := twins{holder.without(0), engine, project.what, fmt.Sprintf("shop%d%d", len(project.levels), pair)} // with new volumes
			w.must(os.Mkdir(filepath.Join(w.Dir, "shop"), 0o755))
			w.must(w.Write("shop/compose.yaml", composeFile(project.levels)))
			w.must(w.Write("main.tf", fmt.Sprintf(`resource "homelabops_stack" "shop" {
  name    = %q
  files   = ["shop/compose.yaml"]
  rollout = %s
}
`, w.stack, rollout)))
			measure(w, pair)
			w.compose("down", "--volumes")
			w.run(w.Destroy)
		}
	}
	holder.run(holder.Destroy)
}
