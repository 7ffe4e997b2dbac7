package traffic

import (
	"context"
	"maps"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Process holds the state shared by all applies in a provider process. Its zero value is ready to use.
type Process struct {
	mu      sync.Mutex
	turns   map[string]chan struct{} // one lock per App
	members map[string]bool          // keyed by instance name: true after announcer.Include, false after Exclude
}

// take locks an App for an update of its upstream addresses. Updates run one after the other, so that an older list of replicas never
// overwrites a newer one.
func (p *Process) take(ctx context.Context, name string) (done func(), err error) {
	p.mu.Lock()
	if p.turns == nil {
		p.turns = map[string]chan struct{}{}
	}
	if p.turns[name] == nil {
		p.turns[name] = make(chan struct{}, 1)
	}
	turn := p.turns[name]
	p.mu.Unlock()
	select {
	case turn <- struct{}{}:
		incus.Forget(ctx)
		return func() { <-turn }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// override makes dependent Apps use the instances (member is true) or ignore them (false), regardless of the instances' tags. For example, an
// instance that is about to stop must be ignored although it is still tagged as active.
func (p *Process) override(member bool, instances ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.members == nil {
		p.members = map[string]bool{}
	}
	for _, name := range instances {
		p.members[name] = member
	}
}

// clearOverrides undoes override. Dependent Apps then use the given instances only if they are tagged as active.
func (p *Process) clearOverrides(instances ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range instances {
		delete(p.members, name)
	}
}

func (p *Process) currentOverrides() map[string]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.members)
}

// WithShortLock calls write with the lock of an object that Apps share.
func (u *Upstreams) WithShortLock(ctx context.Context, kind, id string, write func(context.Context) error) error {
	done, err := u.Process.take(ctx, kind+" "+id) // so that the Apps of one process don't poll for the lock
	if err != nil {
		return err
	}
	defer done()
	return u.Locks.WithShortLock(ctx, u.Reader.Project(), kind, id, write)
}
