package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/redundancy"
)

// ErrBroken means that a member runs again, but will never replicate, for example because the primary no longer has the log that it needs.
var ErrBroken = errors.New("it doesn't replicate")

const (
	startedInterval = 2 * time.Second
	// otherChecks is how often a started member may be catching up, or failing for another reason, before the health gate takes over.
	otherChecks = 10
)

// CheckStarted returns ErrBroken if a member that has just been started stays broken for its whole grace period, in a cluster that works. Its health gate
// could never pass, and would last very long, because a member that keeps trying counts as working.
func (m *Cluster) CheckStarted(ctx context.Context, key, name string) error {
	inspector, isInspector := m.Type.(renderer.Inspector)
	if !isInspector {
		return nil
	}

	var progress int64
	for others, end := 0, m.Clock.Now().Add(redundancy.StartGracePeriod); others < otherChecks; {
		c, err := m.Read(ctx, key, name)
		if err != nil {
			return err
		}
		member, isMember := inspector.Inspect(ctx, c).Members[name]
		switch {
		case !isMember, member.Condition == renderer.Healthy:
			return nil
		case member.Condition != renderer.Broken, progress > 0 && member.Progress > progress:
			others++
		case !m.Clock.Now().Before(end):
			return fmt.Errorf("%s was started again, but %w: %w", name, ErrBroken, cmp.Or(member.Cause, errors.New("it is broken")))
		}

		progress = member.Progress
		if err := m.Clock.Sleep(ctx, startedInterval); err != nil {
			return err
		}
	}
	return nil
}
