//go:build lab

package bench

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

const nginxPort, traefikPort = "29002", "29003"

// proxies is a project beside the measured one. Both proxies look up the name of a site for each request.
var proxies = map[string]string{
	"compose.yaml": `services:
  nginx: {image: "nginx:1.28.0", ports: ["` + nginxPort + `:80"], networks: [edge], volumes: ["./site:/etc/nginx/conf.d/default.conf:ro"]}
  traefik:
    image: traefik:v3.7
    command: [--entrypoints.web.address=:80, --providers.file.filename=/routes.yaml]
    ports: ["` + traefikPort + `:80"]
    networks: [edge]
    volumes: ["./routes.yaml:/routes.yaml:ro"]
  other: {image: "example/service:1", networks: [edge]}
` + edge,
	"site": doorSite,
	"routes.yaml": `http:
  routers: {web: {rule: "PathPrefix(` + "`/`" + `)", service: web}}
  services: {web: {loadBalancer: {servers: [{url: "http://web:8080"}]}}}
`,
}

// The ways to the web service, each with its port and path.
var ways = map[string]string{"at the port": webPort + "/release", "behind nginx": nginxPort + "/web", "behind Traefik": traefikPort + "/release"}

const otherSite = "to another site behind nginx"

// visit returns what the visitors of each way get during a change.
func (w twins) visit(inDocker bool, change func()) map[string]load.Result {
	visitors := map[string]*load.Load{}
	paths := maps.Clone(ways)
	paths[otherSite] = nginxPort + "/other"
	for way, path := range paths {
		if inDocker {
			visitors[way] = load.StartVisitors(w.b.Context(), w.docker.Dial, "http://127.0.0.1:"+path)
		} else {
			visitors[way] = load.StartVisitors(w.b.Context(), nil, "http://"+w.address(path))
		}
	}
	change()

	results := map[string]load.Result{}
	for way, v := range visitors {
		results[way] = v.Stop()
		fmt.Printf("%s, in Docker: %t: %s\n", way, inDocker, results[way])
	}
	return results
}

// addProxies puts the web service behind them. It returns a function that removes them from Docker.
func (w twins) addProxies() (remove func()) {
	door := filepath.Join(w.Dir, "door")
	w.must(os.Mkdir(door, 0o755))
	for name, text := range proxies {
		w.must(w.Write("door/"+name, text))
	}
	w.must(w.Write("door.tf", "resource \"homelabops_stack\" \"door\" {\n  name = \"door\"\n  files = [\"door/compose.yaml\"]\n}\n"))
	w.must(w.Write("shop/compose.yaml", strings.Replace(composeFile(threeServices.levels), "web: {", "web: {networks: [default, edge], ", 1)+edge))

	_, err := w.docker.Run(w.b.Context(), "docker", "network", "create", "edge")
	w.must(err)
	_, err = w.docker.Compose(w.b.Context(), door, "up", "--wait", "--pull", "never")
	w.must(err)
	return func() {
		w.compose("down", "--volumes")
		_, err := w.docker.Compose(w.b.Context(), door, "down", "--volumes")
		w.must(err)
		_, err = w.docker.Run(w.b.Context(), "docker", "network", "rm", "edge")
		w.must(err)
	}
}

// measureClients counts the requests that fail with default settings.
func (w twins) measureClients(pair int) {
	defer w.addProxies()()
	w.set(1, 1)
	w.apply()
	w.up()

	var (
		here, there map[string]load.Result
		output      string
	)
	w.set(2, 1)
	inTurn(pair, func() { here = w.visit(false, func() { output = w.run(w.Apply).Text }) }, func() { there = w.visit(true, func() { w.up() }) })
	if !strings.Contains(strings.Join(strings.Fields(output), " "), "Clients wait.") {
		w.b.Fatalf("the plan doesn't say that clients wait:\n%s", output)
	}
	for _, way := range slices.Sorted(maps.Keys(ways)) {
		compareFailures("update: failed requests "+way, here[way], there[way])
		beside("update: median wait of waiting clients "+way, " s", 0, here[way].MedianWait().Seconds(), there[way].MedianWait().Seconds())
		beside("update: longest wait "+way, " s", 0, here[way].Slowest.Seconds(), there[way].Slowest.Seconds())
	}
	compareFailures("update: failed requests "+otherSite, here[otherSite], there[otherSite])

	w.set(3, 1)
	here = w.visit(false, func() {
		out, err := w.Apply(w.b.Context())
		_, message, _ := strings.Cut(out.Text, "Error: Rolled back")
		if err != nil || !strings.Contains(message, "the migration failed") {
			w.b.Fatalf("want a rollback because of the migration: %v\n%s", err, out.Text)
		}
	})
	for _, way := range slices.Sorted(maps.Keys(ways)) {
		record("rollback of a crashing version: failed requests "+way, "", mostFailures, float64(here[way].Failed)).section = withDefaults
	}
	atPort := here["at the port"]
	record("rollback of a crashing version: median wait of waiting clients at the port", " s", 0, atPort.MedianWait().Seconds()).section = withDefaults
	record("rollback of a crashing version: longest wait at the port", " s", 0, atPort.Slowest.Seconds()).section = withDefaults
}

// mostFailures is the goal for failed requests.
const mostFailures = 2

func compareFailures(what string, here, inDocker load.Result) {
	beside(what, "", mostFailures, float64(here.Failed), float64(inDocker.Failed))
}

// beside adds a figure whose goal is no ratio, with that of Docker.
func beside(what, unit string, goal, here, inDocker float64) {
	r := record(what, unit, goal, here)
	r.provider, r.floor = append(r.provider, here), append(r.floor, inDocker)
	r.section = withDefaults
}

// BenchmarkStackWithDefaults updates and rolls back the smaller project while it has visitors.
func BenchmarkStackWithDefaults(b *testing.B) {
	withTwins(b, "{}", []string{"library/nginx:1.28.0", "library/traefik:v3.7"}, twins.measureClients, threeServices)
}
