package retry

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestPausesDoNotCountTowardsATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cause := errors.New("too long")
		for pause, want := range map[time.Duration]time.Duration{time.Hour: time.Hour + time.Minute, 100 * time.Hour: DownloadTimeout + time.Minute} {
			ctx, stop := WithPausableTimeout(t.Context(), time.Minute, cause)
			began := time.Now()
			time.Sleep(time.Second)
			time.AfterFunc(pause/2, PauseTimeout(ctx))
			time.AfterFunc(pause, PauseTimeout(ctx))
			<-ctx.Done()
			if took := time.Since(began); took != want || !errors.Is(context.Cause(ctx), cause) {
				t.Errorf("with a pause of %s, it ends after %s with %v", pause, took, context.Cause(ctx))
			}
			stop()
		}
	})
}
