package probe

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// slowCommands is a server whose commands take twice the default timeout.
type slowCommands struct{ Server }

func (slowCommands) ExecInstance(ctx context.Context, _ string, _ incus.ExecPost) (incus.ExecResult, error) {
	select {
	case <-time.After(2 * DefaultTimeout):
		return incus.ExecResult{}, nil
	case <-ctx.Done():
		return incus.ExecResult{}, ctx.Err()
	}
}

func TestCheckTimeoutMayExceedTheDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, probe := &Prober{Server: slowCommands{}}, renderer.ExecProbe{Command: []string{"check"}}
		if p.Exec(t.Context(), renderer.Target{}, probe) == nil {
			t.Error("the check passed after the default timeout")
		}
		ctx, stop := renderer.WithCheckTimeout(t.Context(), 3*DefaultTimeout)
		defer stop()
		if err := p.Exec(ctx, renderer.Target{}, probe); err != nil {
			t.Error(err)
		}
	})
}
