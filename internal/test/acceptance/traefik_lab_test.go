//go:build lab

package acceptance_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
)

// traefikFile gets the provider, and what that needs.
const traefikFile = `services:
  traefik:
    image: traefik:v3.7
    restart: always
    networks: [edge]
    ports: ["127.0.0.1:39280:80", "127.0.0.1:39281:443", "127.0.0.1:39282:8080", "127.0.0.1:39283:9000"]
    command:
      - --global.checknewversion=false
      - --api.insecure
      - --entrypoints.web.address=:80
      - --entrypoints.secure.address=:443
      - --entrypoints.raw.address=:9000
      - %s
    %s
networks: {edge: {external: true}}
configs: {labels: {content: "${ROUTES:-none}"}}
`

// ofAProvider matches what must differ: the name of the provider, and the addresses of containers.
var ofAProvider = regexp.MustCompile(`@?(docker|file)\b|(\d+\.){3}\d+:|apps-[a-z-]+:`)

// askTraefik returns its configuration, and its answers.
func askTraefik(t *testing.T, network func(do func() error) error, more ...string) (all []string) {
	dial := func(ctx context.Context, protocol, address string) (conn net.Conn, err error) {
		_, port, _ := net.SplitHostPort(address)
		err = network(func() error {
			conn, err = new(net.Dialer).DialContext(ctx, protocol, "127.0.0.1:"+port)
			return err
		})
		return conn, err
	}
	client := http.Client{
		Timeout: 20 * time.Second, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
	}
	get := func(url string) string {
		resp, err := client.Get(url)
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return fmt.Sprintf("%d %s%s %s", resp.StatusCode, resp.Header.Get("Location"), resp.Header.Get("X-Mark"), strings.TrimSpace(string(body)))
	}
	for end := time.Now().Add(time.Minute); get("http://raw:39283/") != "200  client" && time.Now().Before(end); {
		time.Sleep(500 * time.Millisecond)
	}
	for _, part := range []string{"http/routers", "http/middlewares", "http/services", "tcp/routers", "tcp/services"} {
		text := ofAProvider.ReplaceAllString(get("http://api:39282/api/"+part), "")
		t.Logf("%s: %d", part, strings.Count(text, `"provider"`))
		all = append(all, strings.Split(text, "},{")...)
	}
	for _, url := range append(more,
		"http://wiki.home.test:39280/", "https://wiki.home.test:39281/", "https://test:test@wiki.home.test:39281/", "https://test:wrong@wiki.home.test:39281/",
		"https://files.home.test:39281/share/", "https://files.home.test:39281/", "http://closed.home.test:39280/", "http://lost.home.test:39280/",
		"http://sso.home.test:39280/", "http://bare-apps:39280/", "http://hidden.home.test:39280/", "http://raw:39283/",
	) {
		all = append(all, url+" "+get(url))
	}
	return all
}

func TestOfficialTraefikRoutesByLabels(t *testing.T) {
	s, engine := newStage(t), docker.Start(t, "library/probe:latest", "library/traefik")
	run := s.cli()
	apps, err := os.ReadFile("testdata/traefik/apps.yaml")
	if err != nil {
		t.Fatal(err)
	}
	run.file("apps/compose.yaml", string(apps))
	run.file("apps/.env", "DOMAIN=home.test")
	run.file("door/compose.yaml", fmt.Sprintf(traefikFile, "--providers.docker.exposedbydefault=false", "volumes: [/run/docker.sock:/var/run/docker.sock]"))
	for _, name := range []string{"apps", "door"} {
		if _, err := engine.Compose(t.Context(), filepath.Join(run.w.Dir, name), "up", "--detach", "--pull", "never"); err != nil {
			t.Fatal(err)
		}
	}
	want := askTraefik(t, engine.InNetwork)

	run.file("door/compose.yaml", fmt.Sprintf(traefikFile, "--providers.file.directory=/routes", "configs: [{source: labels, target: /routes/labels.yml}]"))
	door := stack("door", "variables = { ROUTES = provider::homelabops::traefik_config({ apps = homelabops_stack.apps.services }, false) }")
	run.apply(s.provider() + stack("apps") + door)
	run.settled()
	got := askTraefik(t, func(do func() error) error { return do() })
	t.Logf("Traefik answers:\n%s", strings.Join(got[len(got)-12:], "\n"))
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-Docker +stack:\n%s", diff)
	}
	for _, answer := range []string{"https://wiki.home.test:39281/ 401", `200 {{ .Text }} "<a>", b answer`, "/share/ 200", "39280/ 403", "200  client"} {
		if !strings.Contains(strings.Join(got, "\n"), answer) {
			t.Errorf("no answer has %q", answer)
		}
	}
	run.destroy()
}
