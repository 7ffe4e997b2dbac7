//go:build lab

package bench

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

const (
	smallHome, largeHome = 4, 40
	proxyPort            = "29100"
	edge                 = "networks: {edge: {external: true}}\n"
)

const doorFile = `services:
  proxy: {image: "nginx:1.28.0", restart: always, ports: ["` + proxyPort + `:80"], networks: [edge], volumes: ["./site:/etc/nginx/conf.d/default.conf:ro"]}
` + edge

// doorSite looks up the name for each request.
const doorSite = `server { access_log off; resolver 127.0.0.11 ipv6=off; location ~ ^/(\w+) { proxy_pass http://$1:8080/release; } }`

// stackFile returns the nth project behind the proxy: a web service on the shared network, a database, and in every second one a cache.
func stackFile(n, release int) string {
	const usual = `restart: always, healthcheck: {test: pidof httpd, interval: 30s, start_period: 60s, start_interval: 1s}`
	text := fmt.Sprintf(`services:
  web: {image: "example/service:%d", container_name: app%d, networks: [default, edge], depends_on: {db: {condition: service_healthy}}, %[3]s}
  db: {image: "example/service:1", volumes: [db:/cache], %[3]s}
`, release, n, usual)
	if n%2 == 0 {
		text += `  cache: {image: "example/service:1", ` + usual + "}\n"
	}
	return text + "volumes: {db: }\n" + edge
}

// homeConfig needs the number of stacks behind the proxy, the number of agents, the folder of the backups, and the argument backup.restore.
const homeConfig = `locals { rollout = { min_healthy_time = "0s", settle_time = "0s" } }
resource "homelabops_stack" "door" {
  name    = "door"
  files   = ["door/compose.yaml"]
  rollout = local.rollout
}
resource "homelabops_stack" "app" {
  count   = %d
  name    = "app${count.index}"
  files   = ["app${count.index}/compose.yaml"]
  rollout = local.rollout
  backup  = one([for agent in homelabops_backup.offsite : { to = agent.id, restore = %[4]s }])
}
resource "homelabops_backup" "offsite" {
  count      = %[2]d
  name       = "offsite"
  repository = %[3]q
  schedule   = "@every 9000h"
  secrets_wo = { RESTIC_PASSWORD = "secret" }
  secrets_wo_version = 1
}
`

// home is a proxy and the stacks behind it, in one state.
type home struct {
	*rig
	size    int // with the proxy
	backups string
	meter   *meter
	seconds map[string][]float64 // the results of each row
}

func (h *home) write(name, text string) {
	h.must(os.MkdirAll(filepath.Dir(filepath.Join(h.Dir, name)), 0o755))
	h.must(h.Write(name, text))
}

func (h *home) release(n, release int) {
	h.write(fmt.Sprint("app", n, "/compose.yaml"), stackFile(n, release))
}

func (h *home) has(apps, agents int, restore string) {
	h.write("main.tf", fmt.Sprintf(homeConfig, apps, agents, h.backups, restore))
}

func (h *home) url(n int) string {
	return fmt.Sprint("http://", h.lab.Record().Subnet.Gateway(), ":", proxyPort, "/app", n)
}

func (h *home) answers(n int, within time.Duration) bool {
	response, err := (&http.Client{Timeout: within}).Get(h.url(n)) //nolint:noctx // it has a timeout
	if err != nil {
		return false
	}
	_ = response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// awaitAll returns when each stack answers through the proxy.
func (h *home) awaitAll() {
	end := time.Now().Add(10 * time.Minute)
	for n := range h.size - 1 {
		for !h.answers(n, 5*time.Second) {
			if time.Now().After(end) {
				h.b.Fatalf("app%d doesn't answer", n)
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
}

// counted runs a Terraform command, adds a row with its requests, and returns how long it took.
func (h *home) counted(what string, command func(context.Context, ...string) (terraform.Output, error)) (took time.Duration) {
	requests := h.meter.during(what, func() { took = h.run(command).Took })
	fmt.Printf("%s: %d requests\n", what, requests)
	record(fmt.Sprintf("%d stacks: requests to %s", h.size, what), "", 0, float64(requests))
	return took
}

// note adds a row, with the ratio to the small home if both are measured.
func (h *home) note(what string, goal float64, took time.Duration, small *home) {
	h.seconds[what] = append(h.seconds[what], took.Seconds())
	name := fmt.Sprintf("%d stacks: %s", h.size, what)
	if small == nil || small == h {
		record(name, " s", 0, took.Seconds())
		fmt.Printf("%s: %.2f s\n", name, took.Seconds())
		return
	}
	inSmallHome := time.Duration(median(small.seconds[what]) * float64(time.Second))
	compare(fmt.Sprintf("%s, compared with a home of %d", name, smallHome), goal, took, inSmallHome).section = wholeHome
}

// inDocker returns how long Compose takes to create all projects, ten at a time as Terraform does, and to find one unchanged.
func (h *home) inDocker() (create, unchanged time.Duration) {
	h.b.Run("Docker", func(b *testing.B) { // the engine ends with it
		engine := docker.StartWith(b, []string{"--default-address-pool", "base=172.20.0.0/16,size=24"}, "example/service", "library/nginx:1.28.0")
		up := func(project string) error {
			_, err := engine.Compose(b.Context(), filepath.Join(h.Dir, project), "up", "--wait", "--pull", "never")
			return err
		}

		began := time.Now()
		_, err := engine.Run(b.Context(), "docker", "network", "create", "edge")
		var all errgroup.Group
		all.SetLimit(10)
		all.Go(func() error { return up("door") })
		for n := range h.size - 1 {
			all.Go(func() error { return up(fmt.Sprint("app", n)) })
		}
		err = errors.Join(err, all.Wait())
		create = time.Since(began)

		began = time.Now()
		err = errors.Join(err, up("app0"), up("app1"))
		if unchanged = time.Since(began) / 2; err != nil {
			b.Fatal(err)
		}
	})
	return create, unchanged
}

func (h *home) measureCreateAndPlan(small *home) {
	createInDocker, unchangedInDocker := h.inDocker()
	besideDocker := func(what string, goal float64, here, there time.Duration) {
		if h.size != largeHome {
			goal = 0
		}
		compare(fmt.Sprintf("%d stacks: %s, compared with Docker", h.size, what), goal, here, there).section = wholeHome
	}

	var created time.Duration
	h.has(h.size-1, 0, "null")
	provider, _ := h.usage(func() { created = h.counted("create all", h.Apply) })
	h.awaitAll()
	besideDocker("create all stacks", 6, created, createInDocker)
	record(fmt.Sprint(h.size, " stacks: memory of the provider while it creates them"), " MB", 0, provider).section = wholeHome
	h.measureHelpers()

	for n := range h.size - 1 { // this gives each stack a restore point
		h.release(n, 2)
	}
	h.noteEach("update all in one apply", h.size-1, h.counted("update all", h.Apply), small)

	for range 3 {
		each := h.counted("plan", h.Plan) / time.Duration(h.size)
		h.note("plan time per stack", 1.5, each, small)
		besideDocker("plan time per stack", 0.33, each, unchangedInDocker)
	}
	server := float64(field(fmt.Sprint("/proc/", h.lab.Server().Pid(), "/status"), "VmRSS:", 0)) * 1024 / 1e6
	record(fmt.Sprint(h.size, " stacks: memory of Incus"), " MB", 0, server).section = wholeHome
}

// measureHelpers adds the memory of the processes that run for a container beside its program.
func (h *home) measureHelpers() {
	for _, helper := range [][2]string{
		{"launcher", watcher}, {"NAT cleaner", "^[^\x00]*/" + launcher.NATCleaner}, {"DHCP client", "\x00forknet\x00dhcp\x00"},
	} {
		each := processMemory(helper[1], "Private_Clean", "Private_Dirty")
		total := 0.0
		for _, megabytes := range each {
			total += megabytes
		}
		fmt.Printf("%s: %d processes with %.1f MB\n", helper[0], len(each), total)
		record(fmt.Sprintf("%d stacks: memory of each %s", h.size, helper[0]), " MB", 0, total/max(1, float64(len(each)))).section = wholeHome
	}
}

func (h *home) measureStatus() {
	goal := 0.0
	if h.size == largeHome {
		goal = 2
	}

	for pair := range 5 {
		var here, there time.Duration
		inTurn(pair, func() {
			here = h.command("status")
		}, func() {
			began := time.Now()
			_, err := h.lab.Incus(h.b.Context(), "list", "--project", h.client.Project())
			h.must(err)
			there = time.Since(began)
		})
		compare(fmt.Sprint(h.size, " stacks: `homelabops status`, compared with `incus list`"), goal, here, there).section = wholeHome
	}
}

// measureOneStack adds, updates and removes a stack while another serves.
func (h *home) measureOneStack(small *home) {
	only := func(n int) func(context.Context, ...string) (terraform.Output, error) {
		return func(ctx context.Context, _ ...string) (terraform.Output, error) {
			return h.Apply(ctx, fmt.Sprintf("-target=homelabops_stack.app[%d]", n))
		}
	}
	requests := load.Start(h.b.Context(), h.url(0), 1)

	h.release(h.size-1, 1)
	h.has(h.size, 0, "null")
	h.note("add one stack", 1.3, h.counted("add one", only(h.size-1)), small)
	for _, update := range [][2]int{{1, 3}, {2, 3}, {h.size - 1, 2}} { // a stack and its new release
		h.release(update[0], update[1])
		visitors := load.StartVisitors(h.b.Context(), nil, h.url(update[0]))
		h.note("update one stack", 1.5, h.counted("update one", only(update[0])), small)
		visits := visitors.Stop()
		fmt.Println(visits)
		record(fmt.Sprint(h.size, " stacks: failed requests to a stack during its update"), "", mostFailures, float64(visits.Failed)).section = wholeHome
		h.note("longest wait for a stack during its update", 1.5, visits.Slowest, small)
	}
	h.has(h.size-1, 0, "null")
	h.note("remove one stack", 0, h.counted("remove one", only(h.size-1)), small)

	result := requests.Stop()
	fmt.Println(result)
	record(fmt.Sprint(h.size, " stacks: failed requests to a stack while others change"), "", 0, float64(result.Failed)).section = wholeHome
	record(fmt.Sprint(h.size, " stacks: slowest request to a stack while others change"), " s", 0, result.Slowest.Seconds())
}

// noteEach adds a row with the time for one stack, which would be the same for all sizes if nothing grew.
func (h *home) noteEach(what string, stacks int, took time.Duration, small *home) {
	fmt.Printf("%s of %d: %s\n", what, stacks, took)
	h.note(what+", time per stack", 0, took/time.Duration(stacks), small)
}

// measureCommands times the everyday commands on one stack.
func (h *home) measureCommands(small *home) {
	commands := []string{"status app1", "history app1", "restart app1 web", "backup app1"}
	if earlier == "" {
		commands = append(commands, "run -T --entrypoint true app1 web")
	}
	for _, command := range commands {
		words := strings.Fields(command)
		for range 3 {
			h.meter.during(command, func() { h.note("`homelabops "+words[0]+"` of one stack", 0, h.command(words...), small) })
		}
	}
}

func (h *home) measureAllStacks(small *home) {
	apps := h.size - 1
	each := func(what string, stacks int, took time.Duration) { h.noteEach(what, stacks, took, small) }

	h.has(apps, 1, "null")
	h.run(h.Apply)
	h.fillVolumes()
	each("back up all", apps, h.inAgent("backup now"))
	h.measureCommands(small)

	began := time.Now()
	h.must(h.lab.Reboot(h.b.Context()))
	h.awaitAll()
	each("shut down and boot", h.size, time.Since(began))
	each("destroy all", h.size, h.run(h.Destroy).Took)

	h.deleteVolumes()
	h.has(apps, 1, `"latest"`)
	each("recover all from backups", h.size, h.run(h.Apply).Took)
	h.awaitAll()
	h.checkVolumes()
}

func (h *home) inDatabases(script string) {
	for n := range h.size - 1 {
		command := []string{"sh", "-ec", strings.ReplaceAll(script, "NAME", fmt.Sprint("app", n))}
		result, err := h.client.ExecInstance(h.b.Context(), fmt.Sprint("app", n, "-db"), incus.ExecPost{Command: command})
		if h.must(err); result.ExitCode != 0 {
			h.b.Fatalf("%q has failed: %s", command, result.Stderr)
		}
	}
}

func (h *home) fillVolumes()  { h.inDatabases("echo NAME >/cache/rows") }
func (h *home) checkVolumes() { h.inDatabases("grep -x NAME /cache/rows") }

func (h *home) deleteVolumes() {
	volumes, err := h.client.GetStoragePoolVolumes(h.b.Context(), h.lab.Pool(), incus.AllNames)
	h.must(err)
	for _, v := range volumes {
		h.must(h.client.DeleteStoragePoolVolume(h.b.Context(), h.lab.Pool(), v.Name))
	}
}

// BenchmarkHome measures homes of two sizes, here and in a real Docker.
func BenchmarkHome(b *testing.B) {
	var small *home
	for _, size := range []int{smallHome, largeHome} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			h := &home{rig: newRigIn(b, lab.AttachAlone(b)), size: size, seconds: map[string][]float64{}}
			lab.NewNeighbour(b) // so that the server has an address, as a real one does
			h.meter = h.meterRequests(fmt.Sprint(size))
			h.backups = h.sourceFolder(0)
			h.write("door/compose.yaml", doorFile)
			h.write("door/site", doorSite)
			for n := range size - 1 {
				h.release(n, 1)
			}
			if size == smallHome {
				small = h
			}

			h.measureCreateAndPlan(small)
			if earlier == "" {
				h.measureStatus()
			}
			if earlier == "" && size == largeHome {
				h.measureSocket()
			}
			h.measureOneStack(small)
			h.measureAllStacks(small)
			h.run(h.Destroy) // the bridges would outlast the project, and slow down later benchmarks
		})
	}
}
