package provider_test

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

var pullsAnImage = incustest.To(http.MethodPost, "/1.0/images")

func TestImagesAreDownloadedAtTheSameTimeAndOutsideTheDefaultTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.incus.Slow(pullsAnImage, 30*time.Minute)
		began := time.Now()
		s.mustApply(s.config)
		if took := time.Since(began); took < 30*time.Minute || took > 40*time.Minute {
			t.Errorf("two downloads of 30 minutes took %s", took)
		}
	})
}

func TestWrittenTimeoutIncludesDownloads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.incus.Slow(pullsAnImage, 30*time.Minute)
		began := time.Now()
		says(t, s.apply(with(s.config, "timeouts", values{"create": "10m"})), "Image not available", "The run timed out")
		if took := time.Since(began); took < 10*time.Minute || took >= 30*time.Minute {
			t.Errorf("the apply has ended after %s", took)
		}
	})
}

func TestUnpackingIsOutsideTheHealthyDeadline(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.incus.Meanwhile(1, incustest.To(http.MethodPost, "/1.0/instances"), func(ctx context.Context) bool { return w.clock.Sleep(ctx, 40*time.Second) == nil })
	w.app().mustApply(web(values{"replicas": 1, "rollout": values{"healthy_deadline": "30s", "min_healthy_time": "5s"}}))
}

func TestRateLimitSaysToWaitOrToLogIn(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.incus.FailOperation(1, pullsAnImage, "toomanyrequests: You have reached your unauthenticated pull rate limit")
	says(t, s.apply(s.config), "Image not available", "Wait and apply again", "log in")

	s = newShop(t)
	s.incus.Registry().Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("Retry-After", "3600")
		w.WriteHeader(http.StatusTooManyRequests)
		return true
	})
	warns(t, s.plan(s.config).diagnostics, "Wait and apply again")
	says(t, s.apply(s.config), "Image not available", "Wait and apply again", "log in")
}
