package provider_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestPlanEstimatesTheDowntimeFromTheLastUpdate(t *testing.T) {
	t.Parallel()
	w := NewWorld(t, incustest.WithPool("plain", "dir"))
	r := w.App()
	at := func(version string, changes ...Values) Values {
		rollout := Values{"rollout": Values{"allow_downtime": true, "early_clients": true, "min_healthy_time": "20s", "healthy_deadline": "3m"}}
		return Web(append([]Values{storing("/data"), rollout, {"replicas": 1, "image": "web/" + version}}, changes...)...)
	}
	r.MustApply(at("1.0.0"))
	w.Tagged("web", map[string]string{app.KeyStartup: "7"})
	Warns(t, r.Plan(at("1.1.0")).Diagnostics, `App "web" will be down for about 30s`,
		"2s to stop; 8s to start; 20s for rollout.min_healthy_time.", "can take up to 3m")

	w.Incus.Meanwhile(1, StopsAnInstance, func(ctx context.Context) bool { return w.Clock.Sleep(ctx, 9*time.Second) == nil })
	r.MustApply(at("1.1.0"))
	Warns(t, r.Plan(at("1.0.0")).Diagnostics, `App "web" will be down for about 30s`, "9s to stop, as last time")

	w.Must(w.Incus.SetVolumeContent("default", "web-0-data", strings.Repeat("x", 200<<10)))
	moved := Values{"volumes": Values{"data": Values{"path": "/data", "pool": "plain"}}}
	Warns(t, r.Plan(at("1.1.0", moved)).Diagnostics, "will be down for about", "to copy 200 KiB at 100 MiB/s")
	r.MustApply(at("1.1.0", moved))
	Warns(t, r.Plan(at("1.0.0", moved)).Diagnostics, "will be down for more than", "an unknown time to copy volume web-0-data into its snapshot")
}

func TestEstimateOfAStackFollowsItsSlowestChain(t *testing.T) {
	t.Parallel()
	s := ShopThatStopsWhole(t)
	for instance, startup := range map[string]string{"shop-db": "4", "shop-web": "9", "shop-cron": "6"} {
		s.Tagged(instance, map[string]string{app.KeyStartup: startup})
	}
	Warns(t, s.Plan(s.Tag("1.1.0")).Diagnostics, `Stack "shop" will be down for about 19s`,
		"2s to stop; 15s to start; 2s for rollout.min_healthy_time", "all services (db, cron, web)")
}

func TestIndependentServicesStopAtTheSameTime(t *testing.T) {
	t.Parallel()
	s := ShopThatStopsWhole(t)
	var (
		mu      sync.Mutex
		stopped []string
	)
	both := make(chan struct{})
	for _, name := range []string{"shop-web", "shop-cron", "shop-db"} {
		s.Incus.Meanwhile(1, func(r incustest.Request) bool { return StopsAnInstance(r) && strings.Contains(r.Path, name) }, func(context.Context) bool {
			mu.Lock()
			if stopped = append(stopped, name); len(stopped) == 2 {
				close(both)
			}
			mu.Unlock()
			select {
			case <-both:
			case <-time.After(time.Minute):
				t.Errorf("no other service stops while %s does", name)
			}
			return true
		})
	}
	if s.MustApply(s.Tag("1.1.0")); slices.Index(stopped, "shop-db") != 2 {
		t.Errorf("the services stop in the order %v, want the database last", stopped)
	}
}
