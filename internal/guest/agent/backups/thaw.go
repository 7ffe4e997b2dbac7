package backups

import (
	"context"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// This file is a safety net for frozen instances. Before a backup or an apply freezes instances, it records a deadline on the agent's instance (see
// temporary.Freeze). If that process is killed, the agent unfreezes (thaws) the instances once the deadline has passed.

// ThawInterval is the time between two checks for overdue freezes, and so the longest time that a freeze can outlast its deadline.
const ThawInterval = 10 * time.Second

// watchFreezes calls ThawOverdue periodically. It needs its own goroutine, because a backup can block the main loop for days.
func (p *Process) watchFreezes(ctx context.Context) {
	for p.Clock.Sleep(ctx, ThawInterval) == nil {
		_ = p.ThawOverdue(ctx) // the next iteration tries again
	}
}

// ThawOverdue unfreezes the instances of each freeze that is past its deadline, which means that the process that froze them was killed.
func (p *Process) ThawOverdue(ctx context.Context) error {
	self, _, err := p.Incus.GetInstance(ctx, p.Settings.Instance)
	if err != nil {
		return err
	}
	return temporary.Thaw(ctx, p.restoreStore.Instances, *self, func(f temporary.Freeze) bool {
		overdue := p.Clock.Now().After(f.Deadline)
		if overdue {
			p.Log.Printf("%s: the pause of a %s is past its deadline; thaw", f.Owner, f.Purpose)
		}
		return overdue
	})
}
