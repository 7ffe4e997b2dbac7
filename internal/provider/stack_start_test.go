package provider_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestUpdateGetsASecondStartOnlyIfItsPredecessorNeededOne(t *testing.T) {
	t.Parallel()
	s, exits := newShop(t), &atomic.Int32{}
	s.incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Instance == "shop-web" && s.configOf(c.Instance)[app.KeyPhase] == string(app.Candidate) && exits.Add(-1) >= 0 {
			s.incus.Crash(c.Instance)
			return incus.ExecResult{ExitCode: 1}, nil
		}
		return incus.ExecResult{}, nil
	}
	s.config["rollout"] = values{"min_healthy_time": "2s", "settle_time": "1s"}
	exits.Store(3)
	says(t, s.apply(s.config), "Main process exited")
	exits.Store(2)
	warns(t, s.apply(s.config), "Started again")
	exits.Store(1)
	warns(t, s.apply(s.tag("1.1.0")), "Started again")
	s.mustApply(s.config)
	exits.Store(1)
	says(t, s.apply(with(s.config, "variables", values{"PASSWORD": "other"})), "Rolled back", "the main process of shop-web exited")
	s.mustNot("destroy", s.destroy())
	s.testResource = s.stack()
	exits.Store(1)
	says(t, s.apply(s.config), "Main process exited") // on the kept data
}

func TestRetriesOfAHealthcheckCutNoMigrationShort(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.write("compose.yaml", `services: {web: {image: "registry.example.net/web:${TAG}", healthcheck: {test: [CMD, healthy], retries: 3, interval: 1s}}}`)
	says(t, s.apply(s.tag("2.0.0-bad")), "Health check timed out", "not ready within 15s")
	delete(s.config, "rollout")
	says(t, s.apply(s.tag("2.0.0-bad")), "Health check timed out", "used up its retries after 8s")
	s.mustApply(s.tag("1.0.0"))
	says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back", "not ready within 5m")
}

func TestGuessedPortIsRequiredOnceItHasAnswered(t *testing.T) {
	t.Parallel()
	s, listening := newShop(t, incustest.WithExtensions("instance_port_forward")), &atomic.Value{}
	s.write("compose.yaml", `services: {web: {image: "registry.example.net/web:${TAG}", ports: ["8443:443"]}}`)
	s.incus.OnConnect = func(instance, _ string, _ int) (net.Conn, error) {
		if s.configOf(instance)[app.KeyVersion] != listening.Load() {
			return nil, syscall.ECONNREFUSED
		}
		conn, other := net.Pipe()
		return conn, other.Close()
	}
	warns(t, s.apply(s.tag("1.0.0")), "Port is unused", "port 443")
	warns(t, s.apply(s.tag("1.1.0")), "Port is unused", "port 443")
	listening.Store("1.1.0")
	says(t, s.apply(s.tag("1.0.0")), "Rolled back", "443")
}

func TestPlanRefusesAVariableThatLinuxCannotPass(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	config := with(s.config, "variables", values{"PASSWORD": strings.Repeat("x", 200_000)})
	says(t, s.plan(config).diagnostics, "Change refused", "shop-web", "the variable DATABASE has 200012 bytes")
}

func TestPlanWarnsOfATimeoutBelowTheHealthyDeadline(t *testing.T) {
	t.Parallel()
	s := runningShop(t)
	for r, config := range map[*testResource]values{s.testResource: s.tag("1.1.0"), s.app(): web()} {
		config["rollout"] = values{"healthy_deadline": "2h"}
		if said := texts(r.plan(config).diagnostics); strings.Contains(said, "Timeout is too short") {
			t.Errorf("the default timeout doesn't grow: %s", said)
		}
		warns(t, r.plan(with(config, "timeouts", values{"create": "1h", "update": "1h"})).diagnostics, "Timeout is too short", "may take 2h", "after 1h")
	}
}

func TestKeysThatAnEarlierReleaseIgnoredWaitForTheNextUpdate(t *testing.T) {
	t.Parallel()
	w, resources := replay(t, withStacks)
	w.endsAtOnce("shop-migrate")
	shop, further := resources["shop"], filepath.Join(t.TempDir(), "further.yaml")
	config := shop.arguments()
	config["files"] = []any{"testdata/releases/4a513180/shop/compose.yaml", further}
	apply := func(keys string) bool {
		w.must(os.WriteFile(further, []byte("services: {web: {"+keys+"}}"), 0o600))
		shop.mustApply(config)
		shop.mustBeSettled(config)
		return w.launchOf("shop-web").Dropped != 0
	}
	if apply("cap_drop: [ALL]") {
		t.Error("the instance was replaced")
	}
	warns(t, shop.plan(config).diagnostics, "not yet in effect", "cap_drop of web")
	delete(config, "overrides") // their check needs a web server
	if !apply("cap_drop: [ALL], environment: {A: b}") || apply("environment: {A: b}") || !apply("cap_drop: [ALL], environment: {A: b}") {
		t.Error("after the first update, cap_drop doesn't follow the file")
	}
}
