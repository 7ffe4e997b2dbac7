package provider_test

import (
	"net/http"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestRestartAndStopTimeoutAreUpdatedInPlace(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{AppType, MachineType} {
		w := NewWorld(t)
		r, config := w.App(), Web(Values{"replicas": 1})
		if kind == MachineType {
			r, config = w.Machine(), Nas(Probed)
		}
		r.MustApply(config)
		before, _ := w.Incus.Instance(w.Incus.Names()[0])
		config = With(With(config, "restart", false), "stop_timeout", "1m0.5s")
		r.Plan(config).Expect(t, "rollout_plan.strategy", "in-place")
		r.MustApply(config)
		r.MustBeSettled(config)
		after, _ := w.Incus.Instance(before.Name)
		if after.Config["boot.autorestart"] != "false" || after.Config["boot.host_shutdown_timeout"] != "61" || !after.LastUsedAt.Equal(before.LastUsedAt) {
			t.Errorf("%s: the instance was restarted, or has the wrong configuration: %v", kind, after.Config)
		}
		Says(t, r.Validate(With(config, "config", Values{"boot.autorestart": "true"})), "Duplicate key", "remove restart")
		Says(t, r.Validate(With(config, "stop_timeout", "0s")), "Invalid duration", "greater than zero")
		Says(t, r.Validate(With(config, "stop_timeout", "2h")), "Invalid duration", "at most")
	}
}

func TestUpdateWaitsWhileIncusCleansUp(t *testing.T) {
	t.Parallel()
	const afterCrash = `Instance is busy running a "stop" operation`
	for _, c := range []struct{ method, answer string }{
		{http.MethodPut, afterCrash},
		{http.MethodPatch, afterCrash},
		{http.MethodPut, incustest.LostFileServer},
	} {
		for nth := 1; nth <= 3; nth++ {
			s := RunningShop(t)
			s.Incus.FailNth(nth, incustest.To(c.method, "/1.0/instances/shop-web"), http.StatusBadRequest, c.answer)
			s.MustApply(s.Tag("1.1.0"))
			s.MustBeSettled(s.Tag("1.1.0"))
		}
	}
}
