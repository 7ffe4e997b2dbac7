package provider_test

import (
	"testing"
	"testing/synctest"
	"time"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestRolloutEndsBeforeItsTokenExpires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := NewWorldUnconfigured(t)
		r := w.App()
		w.LogIn(5 * time.Minute)
		r.MustApply(stateful("db", "1.0.0"))

		w.LogIn(4 * time.Minute) // less than healthy_deadline
		Says(t, r.Apply(stateful("db", "2.0.0-bad")), "Rolled back", "OIDC token expires at", "Get a new oidc_token")
		w.LogIn(time.Hour)
		r.MustBeSettled(stateful("db", "1.0.0"))

		w.LogIn(90 * time.Second)
		w.Incus.ResetRequests()
		Says(t, r.Apply(stateful("db", "1.1.0")), "Token expires too soon", "expires in 1m", "Nothing was changed", "Get a new oidc_token")
		if n := w.Incus.Count(ChangesObjects); n > 0 {
			t.Errorf("the apply sent %d changes", n)
		}
		w.LogIn(5 * time.Minute)
		slow := stateful("db", "1.1.0")
		slow["stop_timeout"] = "4m"
		Says(t, r.Apply(slow), "Token expires too soon", "Nothing was changed")

		w.LogIn(90 * time.Second)
		described := stateful("db", "1.0.0")
		described["description"] = "needs no rollout"
		r.MustApply(described)

		time.Sleep(2 * time.Minute)
		Says(t, r.Refresh(), "Token has expired", "Get a new oidc_token")
	})
}
