//go:build lab

package acceptance_test

import (
	"crypto/x509"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/registry"
)

// publishHomeServer sets the tags of examples/home-server. An empty release is the first one.
func (m *movingTag) publishHomeServer(vaultwarden, jellyfin string) {
	images := officialDirectories()
	images["vaultwarden/server:latest"] = filepath.Join(images["vaultwarden/server:1.37.5"], vaultwarden)
	images["jellyfin/jellyfin:latest"] = filepath.Join(images["jellyfin/jellyfin:10.11.11"], jellyfin)
	images["miniflux/miniflux:latest"] = images["miniflux/miniflux:2.3.6"]
	images["postgres:17-trixie"], images["caddy:2"] = images["library/postgres:17.6"], images["library/caddy:2.11.2"]
	images["library/postgres:17-trixie"], images["library/caddy:2"] = images["postgres:17-trixie"], images["caddy:2"] // as a mirror names them
	m.now.Store(&registry.Registry{Images: images})
}

// homeServer points the example to the test's registry and certificate authority, and returns its main.tf.
func (v *browser) homeServer(tags *movingTag) string {
	v.writeOutside()
	for _, name := range []string{"vault.yaml", "media.yaml", "news.yaml"} {
		text, err := os.ReadFile(filepath.Join(v.cli.w.Dir, name))
		v.must(err)
		v.cli.file(name, strings.ReplaceAll(string(text), "image: ", "image: "+tags.address+"/"))
	}
	return stack("outside") + strings.NewReplacer(
		`"localhost"`, `"home.test"`, `"caddy:2"`, `"`+tags.address+`/caddy:2"`,
		"rest:http://nas.lan:8000/homelab", serverFolder(v.cli.t), "0 1 * * *", "@every 9000h",
		// The vault is not rehearsed and holds no requests, so its failure is a rollback that visitors see.
		"${local.domain}\" }\n  follow_tags = true\n  rollout     = local.unattended\n  backup      = local.backup\n}",
		"${local.domain}\" }\n  follow_tags = true\n"+quickStack+"\n  backup      = local.backup\n}",
		`port = 80, hold = "1m"`, "port = 80",
		`"80:80", "443:443"`, fmt.Sprintf(`"%s:80:80", "%[1]s:443:443"`, v.lan.Server), // other tests have these ports at other addresses
		"upstreams = {", `upstreams = {
    echo = { app = homelabops_stack.outside.services["pebble"].id }`,
		"params = {", `files = { "/pebble.pem" = { content = file("outside/certificate") } }
  params = {
    config = "{\n acme_ca https://`+v.lan.Server+`:14000/dir\n acme_ca_root /pebble.pem\n log {\n output file /caddy.log\n }\n}"`,
		"sites = {", `sites = {
      "echo.home.test" = { upstream = "echo", port = 9000, config = "tls internal" }`,
	).Replace(v.config)
}

// TestOfficialHomeServer builds up the example. In one night, a stack is then updated and another is rolled back.
func TestOfficialHomeServer(t *testing.T) {
	const vault, media, news = "https://vault.home.test/release", "https://media.home.test/release", "https://news.home.test/healthcheck"
	v := &browser{home: newHome(t, "home-server"), lan: lab.NewNeighbour(t), roots: x509.NewCertPool()}
	v.cli.w.Env = append(v.cli.w.Env, plainTerraform)
	tags := newMovingTag(t)
	tags.publishHomeServer("", "")
	config := v.homeServer(tags)

	out := v.cli.applies(strings.NewReplacer(`"media.${`, `# "media.${`, "media = { app", "# media = { app").Replace(config))
	t.Logf("the warnings of the first apply: %q", warningsIn(out))
	outputHas(t, out, `(stack "media")`)
	for _, stack := range []string{`(stack "vault")`, `(stack "news")`} {
		outputHas(t, out, "Followed image has no version "+stack) // the lab's images have no labels
		if strings.Count(out, stack) != 1 {
			t.Errorf("%s gives no reason for another warning:\n%s", stack, out)
		}
	}
	if strings.Contains(out, "Missing on the server") {
		t.Errorf("the plan misses what the same apply creates:\n%s", out)
	}
	v.roots.AppendCertsFromPEM([]byte(v.shows("door-g0", "cat /data/caddy/pki/authorities/local/root.crt")))
	pebble := x509.NewCertPool()
	if root := v.visit("https://" + v.lan.Server + ":15000/roots/0"); !pebble.AppendCertsFromPEM([]byte(root)) {
		t.Fatalf("Pebble has no root certificate: %s", root)
	}
	echoes := v.openSocket("https://echo.home.test")

	process := func() string { return v.incus("list", "door", "--format", "csv", "--columns", "np") }
	before := process()
	v.cli.apply(config)
	v.cli.settled()
	v.roots = pebble
	v.sees(media, "10.11.11")
	v.sees(vault, "1.37.5")
	v.sees(strings.Replace(news, "https", "http", 1), "OK")

	reloads := func() int { return strings.Count(v.shows("door-g0", "cat /caddy.log"), "servers shutting down") }
	reloaded := reloads()
	tags.publishHomeServer("1.38.0", "10.11.12")
	failing := v.load(vault, 1)
	updated := v.load(media, 1)
	third := v.load(news, 4)
	night := v.cli.fails(config)
	outputHas(t, night, "Error: Rolled back", failedMigration)
	if warnings := warningsIn(night); len(warnings) > 0 {
		t.Errorf("the updates have the warnings %q", warnings)
	}
	only := func(counts map[string]int, want ...string) {
		t.Helper()
		if !slices.Equal(slices.Sorted(maps.Keys(counts)), want) {
			t.Errorf("the answers are %v, want only %q", counts, want)
		}
	}
	only(failing(), "1.37.5", backSoon)
	only(updated(), "10.11.11", "10.11.12")
	only(third(), "OK")
	v.sees(vault, "1.37.5")
	echoes()
	if after, now := process(), reloads(); after != before || reloaded != 1 || now != 1 {
		t.Errorf("Caddy was %q and is %q; it has reloaded %d times before the night and %d after, want once for the new site", before, after, reloaded, now)
	}
	v.backUp("news")
	outputHas(t, v.cli.applies(config), "Drill passed")
	v.cli.settled() // the next night skips the broken build
	v.cli.destroy()
	v.must(v.has())
}

func warningsIn(output string) []string {
	return regexp.MustCompile(`Warning: .*`).FindAllString(ofALocalBuild.ReplaceAllString(output, ""), -1)
}
