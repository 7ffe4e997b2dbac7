package traffic

import (
	"context"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Names is a DNS server in which an App's name resolves to the addresses of all its replicas.
type Names interface {
	// Switch replaces the address of one instance (from) in the App's DNS records with that of another (to). Either instance may be nil.
	Switch(ctx context.Context, from, to *inventory.Instance) error
}

// dnsGracePeriod is how long an instance keeps serving after its address was removed from DNS. A proxy may cache a response for a second or two.
const dnsGracePeriod = 3 * time.Second

// dnsName is an App's DNS name, as one of the addresses that a Router switches between instances.
type dnsName struct {
	Names
	clock     retry.Clock
	removedAt sync.Map // maps an instance name to the time.Time at which its address was removed from DNS
}

// point adds an instance (to) to DNS, and removes the instance that it replaces (from), which may be nil.
func (n *dnsName) point(ctx context.Context, from, to *inventory.Instance) error {
	if err := n.Switch(ctx, from, to); err != nil {
		return err
	}
	n.removedAt.Delete(to.Name)
	if from != nil {
		n.removedAt.Store(from.Name, n.clock.Now())
	}
	return nil
}

// release removes an instance from DNS. If the instance is running, release waits until dnsGracePeriod has passed since the removal.
func (n *dnsName) release(ctx context.Context, i *inventory.Instance) error {
	if err := n.Switch(ctx, i, nil); err != nil || !i.Running() {
		return err
	}
	removedAt, _ := n.removedAt.LoadOrStore(i.Name, n.clock.Now())
	return n.clock.Sleep(ctx, max(removedAt.(time.Time).Add(dnsGracePeriod).Sub(n.clock.Now()), 0))
}

func (*dnsName) commit(context.Context) error { return nil }

func (*dnsName) delete(context.Context) error { return nil }
