package stacks_test

import (
	"path/filepath"
	"strings"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestStackTakesTextsEnvFilesAndAnImage(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("common.env", "TAG=2.0.0-bad\nCOLOR=red\n")
	s.Write("own.env", "TAG=1.1.0\nSHADE=dark-${COLOR}\n")
	config := Values{
		"name": "shop", "rollout": s.Config["rollout"], "env_files": []any{filepath.Join(s.Folder, "common.env"), filepath.Join(s.Folder, "own.env")},
		"contents": []any{
			"services: {web: {image: 'registry.example.net/web:${TAG}', restart: always}, own: {build: ., restart: always}}",
			"services: {web: {environment: {SHADE: '${SHADE}'}}}",
		},
	}
	Says(t, s.Plan(config).Diagnostics, "Invalid Compose project", "contents[0]:1", `overrides = { "own" = { image =`)

	config["overrides"] = Values{"own": Values{"image": "registry.example.net/web:1.0.0"}}
	s.MustApply(config)
	s.MustBeSettled(config)
	s.Expect("services.web.version", "1.1.0")
	s.Expect("services.own.version", "1.0.0")
	if web, _ := s.Incus.Instance("shop-web"); web.Config["environment.SHADE"] != "dark-red" {
		t.Errorf("SHADE is %q", web.Config["environment.SHADE"])
	}

	Says(t, s.Plan(With(config, "env_files", []any{"missing.env"})).Diagnostics, "Invalid Compose project", "missing.env does not exist")
	Mentions(t, s.Validate(Values{"name": "shop"}), "contents")
}

func TestNewStackNamesTheDataThatItFinds(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	s.MustNot("destroy", s.Destroy())
	s.AppliesWith(s.Config, "Existing data is used", "incus storage volume delete default shop-db")
}

func TestLabelsOfSwarmAreRoutesToo(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", `services: {web: {image: "registry.example.net/web:1.0.0", labels: {own: a},
  deploy: {replicas: 2, labels: [swarm=b, "login=${PASSWORD}", traefik.http.services.web.loadbalancer.sticky.cookie=true]}}}`)
	s.Write(".env", "PASSWORD=hidden-word")
	c := s.Plan(s.Config)
	Mentions(t, c.Diagnostics, "sticky.cookie of web: Traefik gets one name for all replicas")
	c.Expect(t, "services.web.labels.own", "a")
	c.Expect(t, "services.web.labels.swarm", "b")
	if strings.Contains(c.Planned.String(), "hidden-word") {
		t.Errorf("the plan has a private value: %s", c.Planned)
	}
}

func TestVPNGetsTheLineForItsNeighbours(t *testing.T) {
	t.Parallel()
	const file = `{services: {vpn: {image: qmcgaw/gluetun, networks: [edge], environment: {FIREWALL_OUTBOUND_SUBNETS: "${LAN}"}}},
  networks: {edge: {external: true}}}`
	s := NewShop(t)
	s.Write("compose.yaml", file)
	planWith := func(subnets string) string {
		return Texts(s.Plan(With(s.Config, "variables", Values{"LAN": subnets})).Diagnostics)
	}
	if got := planWith("192.168.1.0/24"); !strings.Contains(got, `FIREWALL_OUTBOUND_SUBNETS: "192.168.1.0/24,172.16.0.0/16"`) {
		t.Errorf("the line is missing in:\n%s", got)
	}
	if got := planWith("172.16.0.0/12"); strings.Contains(got, "FIREWALL") {
		t.Errorf("the plan asks for what the file has:\n%s", got)
	}
}
