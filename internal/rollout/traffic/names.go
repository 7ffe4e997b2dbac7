package traffic

import (
	"context"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Names is a name server that has one name for all replicas of an App.
type Names interface {
	// Switch takes the address of one instance out of the App's names, and puts that of another in. Either may be nil.
	Switch(ctx context.Context, from, to *inventory.Instance) error
}

// nameGrace is how long an instance still serves after it has lost its name. A proxy may keep an answer for a second or two.
const nameGrace = 3 * time.Second

// named is the address that Names gives an App.
type named struct {
	Names
	clock retry.Clock
	left  sync.Map // when each instance has lost its name
}

func (n *named) point(ctx context.Context, from, to *inventory.Instance) error {
	if err := n.Switch(ctx, from, to); err != nil {
		return err
	}
	n.left.Delete(to.Name)
	if from != nil {
		n.left.Store(from.Name, n.clock.Now())
	}
	return nil
}

func (n *named) release(ctx context.Context, i *inventory.Instance) error {
	if err := n.Switch(ctx, i, nil); err != nil || !i.Running() {
		return err
	}
	left, _ := n.left.LoadOrStore(i.Name, n.clock.Now())
	return n.clock.Sleep(ctx, max(left.(time.Time).Add(nameGrace).Sub(n.clock.Now()), 0))
}

func (*named) commit(context.Context) error { return nil }

func (*named) delete(context.Context) error { return nil }
