package updates_test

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
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// edgeFile is on a network with the shop.
const edgeFile = `networks: {sites: {name: sites}}
services:
  proxy: {image: "registry.example.net/IMAGE:${TAG:-1.0.0}", restart: always, ports: ["80:80"], networks: [sites], environment: {TO: "TARGET"}}`

// edgeOf runs a stack beside a shop, and returns its configuration.
func edgeOf(s *Shop, image, target string) (*TestResource, Values) {
	s.T.Helper()
	for _, tag := range []string{"1.0.0", "1.1.0"} {
		s.Incus.AddContainerImage(FollowedServer, image+":"+tag, app.ImageConfig{Command: []string{image}, Labels: map[string]string{"tag": tag}})
	}
	s.Write("edge.yaml", strings.NewReplacer("IMAGE", image, "TARGET", target).Replace(edgeFile))

	edge := s.Stack()
	config := With(With(s.Config, "name", "edge"), "files", []any{filepath.Join(s.Folder, "edge.yaml")})
	edge.MustApply(config)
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
				var s *Shop
				s = shopWithPages(t, shopOnSites, When(cmp.Or(c.status, 502), func(v Visit) bool {
					if isUpdated(v) && c.downDuring != "" {
						s.SetStatus(c.downDuring, "Stopped")
					}
					return isUpdated(v)
				}))
				edge, config := edgeOf(s, c.image, c.target)
				_ = s.Clock.Sleep(t.Context(), time.Hour) // a backend that has just started would be an excuse
				if c.downBefore != "" {
					s.SetStatus(c.downBefore, "Stopped")
				}

				said := edge.Apply(With(config, "variables", Values{"TAG": "1.1.0"}))
				if !c.isExcused {
					Says(t, said, "Rolled back", "its page / on port 80 answers 50")
					return
				}
				edge.MustNot("update", said)
				Warns(t, said, "Page not checked", "edge-proxy", "while shop is down or in a rollout")
			})
		})
	}
}

func TestAProxyIsJudgedWithoutItsBackendsElsewhere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var isCut atomic.Bool
		s := shopWithPages(t, shopOnSites, When(502, func(v Visit) bool { return v.Service == "proxy" && (isCut.Load() || v.Instance != "edge-proxy") }))
		edge, config := edgeOf(s, "traefik", "")
		edge.MustApply(With(With(config, "variables", Values{"TAG": "1.1.0"}), "rollout", Values{"rehearse": true}))

		time.Sleep(time.Until(s.Clock.Now()))
		s.RunningOffsite(backuptest.NewRepository())
		ear := &Listener{World: s.World}
		s.Agents.Receivers = ear
		s.Monitor().MustApply(HomeMonitor)
		ear.Listen(2 * time.Minute)

		isCut.Store(true)
		s.SetStatus("shop-web", "Stopped")
		if got := strings.Join(ear.Listen(20*time.Minute), "\n"); strings.Contains(got, "edge-proxy") || !strings.Contains(got, "shop-web is stopped") {
			t.Errorf("while the backend is down, the monitor reports:\n%s", got)
		}
		s.SetStatus("shop-web", "Running")
		if got := strings.Join(ear.Listen(20*time.Minute), "\n"); !strings.Contains(got, "edge-proxy: its page / on port 80 answers 502") {
			t.Errorf("while the backend runs, the monitor reports:\n%s", got)
		}
	})
}
