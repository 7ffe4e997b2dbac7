package etcd

import (
	"context"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// steadyTimeout is how long Preflight waits for a healthy cluster. After each step, the members need some time to
// reconnect or to elect a leader.
const steadyTimeout = 10 * time.Second

var stepWords = map[renderer.ClusterStep]string{
	renderer.StepAdd:     "add a member to",
	renderer.StepReplace: "replace a member of",
	renderer.StepRepair:  "repair a member of",
	renderer.StepRestart: "restart a member of",
	renderer.StepRemove:  "remove a member from",
}

// Preflight implements renderer.Clustered.
func (Renderer) Preflight(ctx context.Context, c renderer.Cluster, step renderer.ClusterStep) error {
	if c.Forming {
		return nil
	}
	s, err := connect(c.App, c.Prober, c.Machine, c.Peers)
	if err != nil {
		return err
	}
	defer s.close()
	err = s.until(ctx, steadyTimeout, func(_ context.Context, v view) (bool, error) {
		return true, v.safe(c.App, step, c.Self)
	})
	if err != nil {
		return fmt.Errorf("can't %s etcd App %s (replica %q): %w: %w", stepWords[step], c.App.Name, c.Self.Replica, ErrUnsafe, err)
	}
	return nil
}
