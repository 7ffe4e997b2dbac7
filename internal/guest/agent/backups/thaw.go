package backups

import (
	"context"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// ThawInterval is how long a freeze can outlast its deadline.
const ThawInterval = 10 * time.Second

// watchFreezes runs beside the backups, which may take days.
func (p *Process) watchFreezes(ctx context.Context) {
	for p.Clock.Sleep(ctx, ThawInterval) == nil {
		_ = p.ThawOverdue(ctx) // it tries again
	}
}

// ThawOverdue ends the freezes that are past their deadline, because whatever has begun them was killed.
func (p *Process) ThawOverdue(ctx context.Context) error {
	self, _, err := p.Incus.GetInstance(ctx, p.Settings.Instance)
	if err != nil {
		return err
	}
	return temporary.Thaw(ctx, p.points.Instances, *self, func(f temporary.Freeze) bool {
		overdue := p.Clock.Now().After(f.Deadline)
		if overdue {
			p.Log.Printf("%s: the pause of a %s is past its deadline; thaw", f.Owner, f.Purpose)
		}
		return overdue
	})
}
