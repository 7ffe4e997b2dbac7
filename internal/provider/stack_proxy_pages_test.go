package provider_test

import (
	"cmp"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// edgeFile is on a network with the shop.
const edgeFile = `networks: {sites: {name: sites}}
services:
  proxy: {image: "registry.example.net/IMAGE:${TAG:-1.0.0}", restart: always, ports: ["80:80"], networks: [sites], environment: {TO: "TARGET"}}`

// edgeOf runs a stack beside a shop, and returns its configuration.
func edgeOf(s *shop, image, target string) (*testResource, values) {
	s.t.Helper()
	for _, tag := range []string{"1.0.0", "1.1.0"} {
		s.incus.AddContainerImage(followedServer, image+":"+tag, app.ImageConfig{Command: []string{image}, Labels: map[string]string{"tag": tag}})
	}
	s.write("edge.yaml", strings.NewReplacer("IMAGE", image, "TARGET", target).Replace(edgeFile))

	edge := s.stack()
	config := with(with(s.config, "name", "edge"), "files", []any{filepath.Join(s.folder, "edge.yaml")})
	edge.mustApply(config)
	return edge, config
}

var shopOnSites = shopWith("ports: [\"8000:80\"]\n    networks: [default, sites]") + "networks: {sites: {name: sites}}"

func TestAProxyIsNotBlamedForAnotherStack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		image, target string
		status        int
		downBefore    string
		downDuring    string
		isExcused     bool
	}{
		"it names the service":     {image: "door", target: "http://web", downDuring: "shop-web", isExcused: true},
		"it names its port":        {image: "nginx", target: "http://server:8000", downDuring: "shop-web", isExcused: true},
		"it finds its backends":    {image: "traefik", status: 504, downDuring: "shop-web", isExcused: true},
		"it is no proxy":           {image: "door", downDuring: "shop-web"},
		"its backend serves":       {image: "traefik"},
		"it doesn't reach that":    {image: "traefik", downDuring: "shop-cron"},
		"it has worked without it": {image: "traefik", downBefore: "shop-web"},
		"the error is its own":     {image: "door", target: "http://web", status: 500, downDuring: "shop-web"},
		"it passes an error on":    {image: "nginx", target: "http://web", status: 500, downDuring: "shop-web", isExcused: true},
		"it may only serve files":  {image: "nginx", status: 500, downDuring: "shop-web"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var s *shop
				s = shopWithPages(t, shopOnSites, when(cmp.Or(c.status, 502), func(v visit) bool {
					if isUpdated(v) && c.downDuring != "" {
						s.setStatus(c.downDuring, "Stopped")
					}
					return isUpdated(v)
				}))
				edge, config := edgeOf(s, c.image, c.target)
				_ = s.clock.Sleep(t.Context(), time.Hour) // a backend that has just started would be an excuse
				if c.downBefore != "" {
					s.setStatus(c.downBefore, "Stopped")
				}

				said := edge.apply(with(config, "variables", values{"TAG": "1.1.0"}))
				if !c.isExcused {
					says(t, said, "Rolled back", "its page / on port 80 answers 50")
					return
				}
				edge.mustNot("update", said)
				warns(t, said, "Page not checked", "edge-proxy", "while shop is down or in a rollout")
			})
		})
	}
}

func TestAProxyIsJudgedWithoutItsBackendsElsewhere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var isCut atomic.Bool
		s := shopWithPages(t, shopOnSites, when(502, func(v visit) bool { return v.service == "proxy" && (isCut.Load() || v.instance != "edge-proxy") }))
		edge, config := edgeOf(s, "traefik", "")
		mentions(t, s.plan(s.tag("1.1.0")).diagnostics, `stack "edge" can reach a new version as soon as it listens`)
		edge.mustApply(with(with(config, "variables", values{"TAG": "1.1.0"}), "rollout", values{"rehearse": true}))

		time.Sleep(time.Until(s.clock.Now()))
		s.runningOffsite(backuptest.NewRepository())
		ear := &listener{world: s.world}
		s.agents.Receivers = ear
		s.monitor().mustApply(homeMonitor)
		ear.listen(2 * time.Minute)

		isCut.Store(true)
		s.setStatus("shop-web", "Stopped")
		if got := strings.Join(ear.listen(20*time.Minute), "\n"); strings.Contains(got, "edge-proxy") || !strings.Contains(got, "shop-web is stopped") {
			t.Errorf("while the backend is down, the monitor reports:\n%s", got)
		}
		s.setStatus("shop-web", "Running")
		if got := strings.Join(ear.listen(20*time.Minute), "\n"); !strings.Contains(got, "edge-proxy: its page / on port 80 answers 502") {
			t.Errorf("while the backend runs, the monitor reports:\n%s", got)
		}
	})
}
