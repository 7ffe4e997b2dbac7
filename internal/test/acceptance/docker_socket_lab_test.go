//go:build lab

package acceptance_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/moby/moby/api/types/container"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

const (
	socketResource = "resource \"homelabops_docker_socket\" \"home\" { name = \"home\" }\n"
	withSocket     = "docker_socket = homelabops_docker_socket.home.id"
)

// doorFile is Traefik as homes run it in Docker.
const doorFile = `services:
  traefik:
    image: traefik:v3.7
    restart: always
    read_only: true
    user: "1000:0"
    networks: [edge]
    ports: ["127.0.0.1:39280:80", "127.0.0.1:39281:443", "127.0.0.1:39282:8080", "127.0.0.1:39283:9000"]
    command:
      - --global.checknewversion=false
      - --api.insecure
      - --entrypoints.web.address=:80
      - --entrypoints.secure.address=:443
      - --entrypoints.raw.address=:9000
      - --providers.file.directory=/dynamic
      - --providers.docker.exposedbydefault=false
      - '--providers.docker.defaultRule=Host("{{ index .Labels "com.docker.compose.service" }}.home.test")'
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro", "./dynamic:/dynamic:ro"]
networks: {edge: {external: true}}
`

const doorRoutes = `http:
  middlewares: {family: {basicAuth: {users: ["test:$apr1$H6uskkkW$IgXLP6ewTrSuBkTrqE8wj/"]}}}
  routers: {private: {rule: 'Host("private.home.test")', middlewares: [family], service: wiki@docker}}
`

// In blogFile, version 3 exits at once.
const blogFile = `services:
  blog:
    image: "example/service:${TAG}"
    restart: always
    environment: {STANDIN_FAILS: 1}
    networks: [edge]
    labels: [traefik.enable=true]
    %s
networks: {edge: {external: true}}
`

const blogURL = "http://blog.home.test:39280/release"

// toLoopback leaves the host name to the request.
func toLoopback(dial dialer) dialer {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return dial(ctx, network, "127.0.0.1:"+port)
	}
}

// describeContainers returns what the command docker says about the project apps, as far as the socket must agree.
func describeContainers(t *testing.T, engine *docker.Docker, host string) (all []string) {
	t.Helper()
	run := func(arguments ...string) string {
		out, err := engine.Run(t.Context(), append([]string{"docker", "--host", host}, arguments...)...)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out)
	}

	const ofApps = "--filter=label=com.docker.compose.project=apps"
	all = strings.Split(run("ps", ofApps, "--format", "{{.Names}} {{.Image}} {{.State}} {{.Ports}} {{.Networks}}"), "\n")
	const ofEvent = "--format={{.Action}} {{.Actor.Attributes.name}}"
	events := run("events", ofApps, ofEvent, "--filter=type=container", "--filter=event=start", "--since=1h", "--until=0s")
	all = append(all, strings.Split(events, "\n")...)

	var inspected []container.InspectResponse
	if err := json.Unmarshal([]byte(run(append([]string{"inspect"}, strings.Fields(run("ps", "--quiet", ofApps))...)...)), &inspected); err != nil {
		t.Fatal(err)
	}
	for _, c := range inspected {
		all = append(all, fmt.Sprint(c.Name, c.Config.Image, c.State.Status, c.State.Health, c.Config.ExposedPorts, c.NetworkSettings.Ports))
		for name, value := range c.Config.Labels {
			rest, isOfCompose := strings.CutPrefix(name, "com.docker.compose.")
			if !isOfCompose || slices.Contains([]string{"project", "service", "container-number", "oneoff"}, rest) {
				all = append(all, fmt.Sprint(c.Name, " ", name, "=", value))
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// relaySocket makes the socket of a server reachable in Docker's namespaces, which have another /run.
func relaySocket(t *testing.T, s *stage) (host string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "socket")
	listener, err := new(net.ListenConfig).Listen(t.Context(), "unix", file)
	if err != nil {
		t.Fatal(err)
	}
	lab.Relay(t, listener, "unix", listing.ServerFile(s.project+"/home"))
	return "unix://" + file
}

func TestOfficialDockerSocketServesTraefik(t *testing.T) {
	s, engine := privateStage(t), docker.Start(t, "library/probe:latest", "library/traefik")
	run := s.cli()
	apps, err := os.ReadFile("testdata/traefik/apps.yaml")
	if err != nil {
		t.Fatal(err)
	}
	run.file("apps/compose.yaml", string(apps))
	run.file("apps/.env", "DOMAIN=home.test")
	run.file("door/compose.yaml", doorFile)
	run.file("door/dynamic/routes.yml", doorRoutes)
	for _, name := range []string{"apps", "door"} {
		if _, err := engine.Compose(t.Context(), filepath.Join(run.w.Dir, name), "up", "--detach", "--pull", "never"); err != nil {
			t.Fatal(err)
		}
	}
	more := []string{"http://bare.home.test:39280/", "http://private.home.test:39280/", "http://test:test@private.home.test:39280/"}
	want := askTraefik(t, engine.InNetwork, more...)
	hasDockersRoutes := func(when string) {
		t.Helper()
		got := askTraefik(t, func(do func() error) error { return do() }, more...)
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s: -Docker +stack:\n%s", when, diff)
		}
		says(t, strings.Join(got, "\n"), "bare.home.test:39280/ 200", "//private.home.test:39280/ 401", "@private.home.test:39280/ 200")
	}

	home := s.provider() + socketResource + stack("door", withSocket)
	run.apply(home)
	home += stack("apps")
	run.apply(home)
	run.settled()
	hasDockersRoutes("after the creation")
	s.prints("apps-wiki", "ls /dev/docker.sock /var/run/docker.sock 2>/dev/null | wc -l", "0")
	if diff := cmp.Diff(describeContainers(t, engine, "unix:///run/docker.sock"), describeContainers(t, engine, relaySocket(t, s))); diff != "" {
		t.Errorf("-Docker +socket:\n%s", diff)
	}

	dial := toLoopback(new(net.Dialer).DialContext)
	visit := func(what string, mayFail int, change func()) load.Result {
		t.Helper()
		visitors := load.StartVisitors(t.Context(), dial, blogURL)
		change()
		time.Sleep(7 * time.Second) // until the instance has checked itself
		result := visitors.Stop()
		t.Logf("%s: %s", what, result)
		if result.Failed > mayFail {
			t.Errorf("%s: too many requests have failed", what)
		}
		return result
	}
	const inFlight = 3 // a request that is under way at the stop fails
	blog := func(tag int) string {
		return home + stack("blog", withSocket, fmt.Sprintf("variables = { TAG = %d }", tag))
	}

	run.file("blog/compose.yaml", fmt.Sprintf(blogFile, "use_api_socket: true"))
	added := visit("a new stack", 1<<20, func() { run.apply(blog(1)) })
	t.Logf("its route works %s after its start", added.First["1"].Sub(s.startOf("blog-blog")).Round(time.Millisecond))
	answers(t, dial, blogURL, "1")
	s.prints("blog-blog", "test -S /var/run/docker.sock && echo socket", "socket")

	run.file("blog/compose.yaml", fmt.Sprintf(blogFile, `healthcheck: {test: [CMD, "true"]}`))
	visit("an update", inFlight, func() { run.apply(blog(2)) })
	visit("a rollback", inFlight, func() { run.rollsBack(blog(3), "the migration failed") })
	visit("a new agent", 0, func() {
		run.write(blog(2))
		out, err := run.w.Apply(t.Context(), "-replace=homelabops_docker_socket.home")
		run.expect(0, out, err)
	})
	visit("a restart of Incus", 0, func() {
		if err := s.Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
	})

	run.apply(home)
	if err := s.Reboot(t.Context()); err != nil {
		t.Fatal(err)
	}
	answers(t, dial, "http://bare.home.test:39280/", "answer")
	answers(t, dial, "http://test:test@private.home.test:39280/", "answer")
	await(t, "all services run again", func() bool { return !strings.Contains(s.incus("list", "--format", "csv", "--columns", "s"), "STOPPED") })
	time.Sleep(5 * time.Second) // Traefik reads its routes at most every 2 seconds
	hasDockersRoutes("after a reboot")
	run.destroy()
}

func TestOfficialDockerSocketOnACluster(t *testing.T) {
	t.Parallel()
	c := newPrivateScene(t)
	c.ShareRegistry(t)
	run := &cli{t: t, w: c.w}
	example := mustShell(t, "cat ../../../examples/resources/homelabops_docker_socket/resource.tf") + "\n"
	run.file("compose.yaml", strings.Replace(doorFile, "read_only: true", "deploy: {placement: {constraints: [node.hostname == m1]}}", 1))
	run.file("dynamic/routes.yml", doorRoutes)
	run.file("blog/compose.yaml", fmt.Sprintf(blogFile, `healthcheck: {test: [CMD, "true"]}
    tmpfs: [/cache]
    deploy: {replicas: 2, update_config: {order: start-first}, placement: {constraints: [node.hostname != m1]}}`))
	config := func(tag int) string {
		return c.block() + example + stack("blog", fmt.Sprintf("variables = { TAG = %d }", tag))
	}
	run.apply(config(1))
	run.settled()
	dial := toLoopback(c.Members()[0].Dial)
	answers(t, dial, blogURL, "1")

	visitors := load.StartVisitors(t.Context(), dial, blogURL)
	run.apply(config(2))
	run.rollsBack(config(3), "the migration failed")
	result := visitors.Stop()
	t.Logf("a rolling update, and one that fails: %s", result)
	if result.Failed > 6 || result.Bodies["2"] == 0 {
		t.Error("too many requests have failed")
	}

	// Only the other replica is listed while a node is off.
	c.do(c.Crash("m3"))
	c.waitUntilOffline("m3")
	began := time.Now()
	servers := func(want int) func() bool {
		return func() bool {
			text, _ := ask(t.Context(), dial, "http://api:39282/api/http/services/blog-blog@docker", "")
			return strings.Count(text, `"url"`) == want
		}
	}
	await(t, "Traefik has one server", servers(1))
	c.timed("the route without m3", began)
	answers(t, dial, blogURL, "2")

	c.endFault("m3")
	await(t, "Traefik has both servers", servers(2))
	run.apply(config(2))
	run.destroy()
}
