package provider_test

import "testing"

func TestRestartAndStopTimeoutAreUpdatedInPlace(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{appType, machineType} {
		w := newWorld(t)
		r, config := w.app(), web(values{"replicas": 1})
		if kind == machineType {
			r, config = w.machine(), nas(probed)
		}
		r.mustApply(config)
		before, _ := w.incus.Instance(w.incus.Names()[0])
		config = with(with(config, "restart", false), "stop_timeout", "1m0.5s")
		r.plan(config).expect(t, "rollout_plan.strategy", "in-place")
		r.mustApply(config)
		r.mustBeSettled(config)
		after, _ := w.incus.Instance(before.Name)
		if after.Config["boot.autorestart"] != "false" || after.Config["boot.host_shutdown_timeout"] != "61" || !after.LastUsedAt.Equal(before.LastUsedAt) {
			t.Errorf("%s: the instance was restarted, or has the wrong configuration: %v", kind, after.Config)
		}
		says(t, r.validate(with(config, "config", values{"boot.autorestart": "true"})), "Duplicate key", "remove restart")
		says(t, r.validate(with(config, "stop_timeout", "0s")), "Invalid duration", "greater than zero")
		says(t, r.validate(with(config, "stop_timeout", "2h")), "Invalid duration", "at most")
	}
}
