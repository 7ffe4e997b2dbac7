package provider_test

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

var pullsAnImage = incustest.To(http.MethodPost, "/1.0/images")

func TestImagesAreDownloadedAtTheSameTimeAndOutsideTheDefaultTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewShop(t)
		s.Incus.Slow(pullsAnImage, 30*time.Minute)
		began := time.Now()
		s.MustApply(s.Config)
		if took := time.Since(began); took < 30*time.Minute || took > 40*time.Minute {
			t.Errorf("two downloads of 30 minutes took %s", took)
		}
	})
}

func TestWrittenTimeoutIncludesDownloads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewShop(t)
		s.Incus.Slow(pullsAnImage, 30*time.Minute)
		began := time.Now()
		Says(t, s.Apply(With(s.Config, "timeouts", Values{"create": "10m"})), "Image not available", "The run timed out")
		if took := time.Since(began); took < 10*time.Minute || took >= 30*time.Minute {
			t.Errorf("the apply has ended after %s", took)
		}
	})
}

func TestUnpackingIsOutsideTheHealthyDeadline(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.Incus.Meanwhile(1, incustest.To(http.MethodPost, "/1.0/instances"), func(ctx context.Context) bool { return w.Clock.Sleep(ctx, 40*time.Second) == nil })
	w.App().MustApply(Web(Values{"replicas": 1, "rollout": Values{"healthy_deadline": "30s", "min_healthy_time": "5s"}}))
}

func TestRateLimitSaysToWaitOrToLogIn(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Incus.FailOperation(1, pullsAnImage, "toomanyrequests: You have reached your unauthenticated pull rate limit")
	Says(t, s.Apply(s.Config), "Image not available", "Wait and apply again", "log in")

	s = NewShop(t)
	s.Incus.Registry().Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("Retry-After", "3600")
		w.WriteHeader(http.StatusTooManyRequests)
		return true
	})
	Warns(t, s.Plan(s.Config).Diagnostics, "Wait and apply again")
	Says(t, s.Apply(s.Config), "Image not available", "Wait and apply again", "log in")
}
