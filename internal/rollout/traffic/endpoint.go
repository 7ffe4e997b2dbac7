package traffic

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Endpoint is the App's stable address: its ports of a network forward on a bridge, or of a load balancer on OVN. It has what the types
// forward and balancer share. After a switch, new connections go to the new instance, and established ones stay with the old one until they
// end.
type Endpoint struct {
	Incus   Forwards
	Reader  inventory.Reader
	Want    *app.Endpoint // configured endpoint; nil for none
	Network string
	// Attached is the network named Network; nil if it doesn't exist. It is needed only with Want.
	Attached *incus.Network
	Before   inventory.App // the App when the run began
	// Previous is the endpoint in the previous configuration; nil for none.
	Previous *app.Endpoint
	// Outdated reports whether an instance has the previous configuration and is being replaced.
	Outdated func(*inventory.Instance) bool

	listeners listeners

	mu       turn
	created  bool              // whether this apply created the endpoint
	switched time.Time         // when this apply last switched an endpoint; zero if it hasn't
	found    bool              // whether delete has found an endpoint
	served   map[string]string // the instances that this apply may have sent traffic to, by address
}

// turn is a mutex that may be held during a pause. The fake clock of the tests stands still while a goroutine waits for a sync.Mutex.
type turn chan struct{}

func (t turn) Lock()   { t <- struct{}{} }
func (t turn) Unlock() { <-t }

// endpoint is an address that Incus provides.
type endpoint interface {
	address
	// repair makes the endpoint use running instances of a.
	repair(ctx context.Context, a inventory.App) error
	// withdraw takes instances out of service if the endpoint needs no other instance in their place.
	withdraw(ctx context.Context, instances []*inventory.Instance) error
	// rejoin is the reverse of withdraw.
	rejoin(ctx context.Context, i *inventory.Instance) error
	// confirmSwitch makes sure that the latest switch is in force.
	confirmSwitch(ctx context.Context) error
	// drained is called after a drain that took some time.
	drained(ctx context.Context) error
	// leadsTo reports whether any of the App's endpoints sends connections to i.
	leadsTo(ctx context.Context, i *inventory.Instance) (bool, error)
}

// kind returns the implementation for the App's network.
func (e *Endpoint) kind() endpoint {
	if e.id().Balanced || (e.Want == nil && slices.ContainsFunc(e.Before.Forwards, func(f inventory.Forward) bool { return f.Balanced })) {
		return balancer{e}
	}
	return &forward{Endpoint: e}
}

// id identifies the listener of the configured endpoint; zero for none.
func (e *Endpoint) id() inventory.ListenerID {
	if e.Want == nil {
		return inventory.ListenerID{}
	}
	balanced := e.Attached != nil && e.Attached.Type == "ovn"
	return inventory.ListenerID{Network: e.Network, Address: app.CanonicalAddress(e.Want.ListenAddress), Balanced: balanced}
}

// wasSwitched reports whether this apply has switched an endpoint.
func (e *Endpoint) wasSwitched() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return !e.switched.IsZero()
}

// hasServed reports whether this apply may have pointed the endpoint at the given instance.
func (e *Endpoint) hasServed(instance string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Contains(slices.Collect(maps.Values(e.served)), instance)
}

// mayCreate reports whether a switch to an instance creates the endpoint if it is missing. A rollback must not create it.
func (e *Endpoint) mayCreate(to *inventory.Instance) bool {
	_, existed := e.current()
	return e.Want != nil && (existed || e.created || !e.Outdated(to))
}

func (e *Endpoint) addressOf(i *inventory.Instance) (string, error) {
	address := i.AddressFor(e.Want.ListenAddress)
	if address == "" {
		return "", fmt.Errorf("instance %s has no address of the same IP version as the endpoint %s: %s", i.Name, e.Want.ListenAddress, i.Describe())
	}
	return address, nil
}

// ports returns the ports to forward to an instance. An outdated instance may not listen on the new target ports.
func (e *Endpoint) ports(to *inventory.Instance) []app.Port {
	if e.Previous != nil && e.Outdated(to) {
		return e.Previous.Ports
	}
	return e.Want.Ports
}

// edit is listeners.edit, and records the attempt. If the change succeeded or may have succeeded, the given instances count as having
// served. The caller holds e.mu.
func (e *Endpoint) edit(
	ctx context.Context, at inventory.ListenerID, doing string, change func([]inventory.Rule) []inventory.Rule, serving ...*inventory.Instance,
) (sent bool, err error) {
	sent, err = e.listeners.edit(ctx, at, doing, change)
	if sent {
		e.switched, e.created = e.Reader.Clock.Now(), e.created || at == e.id() // the request may succeed even if its response is lost
	}
	if err == nil || (sent && retry.Temporary(err) && !errors.Is(err, incus.ErrBusy) && !errors.Is(err, incus.ErrNoQuorum)) {
		if e.served == nil {
			e.served = map[string]string{}
		}
		for _, i := range serving {
			e.served[i.AddressFor(at.Address)] = i.Name
		}
	}
	return sent, err
}

// awaitSwitch waits until some time has passed since the latest switch. The caller holds e.mu.
func (e *Endpoint) awaitSwitch(ctx context.Context, pause time.Duration) error {
	for !e.switched.IsZero() {
		wait := pause - e.Reader.Clock.Now().Sub(e.switched)
		if wait <= 0 {
			break
		}
		e.mu.Unlock() // other replicas may switch the endpoint meanwhile
		err := e.Reader.Clock.Sleep(ctx, wait)
		e.mu.Lock()
		if err != nil {
			return err
		}
	}
	return nil
}

// all lists the App's current and former endpoints, as they are now.
func (e *Endpoint) all(ctx context.Context) ([]inventory.Forward, error) {
	var networks []string
	if e.Want != nil {
		networks = append(networks, e.Network)
	}
	for _, f := range e.Before.Forwards {
		networks = append(networks, f.Network)
	}
	slices.Sort(networks)
	var all []inventory.Forward
	for _, network := range slices.Compact(networks) {
		ours, err := e.Reader.Forwards(ctx, network, e.Before.Name)
		if err != nil {
			return nil, err
		}
		all = append(all, ours...)
	}
	return all, nil
}

// former returns the endpoints that are no longer configured, but must work until the rollout is complete. It leaves out those that can't
// reach the instances on a new network.
func (e *Endpoint) former() []inventory.Forward {
	return slices.DeleteFunc(slices.Clone(e.Before.Forwards), func(f inventory.Forward) bool {
		return f.Listener() == e.id() || (e.Network != "" && f.Network != e.Network)
	})
}

// current returns the forward that had the configured listen address when the apply began, and whether there was one.
func (e *Endpoint) current() (inventory.Forward, bool) {
	for _, f := range e.Before.Forwards {
		if e.Want != nil && f.ListenAddress == app.CanonicalAddress(e.Want.ListenAddress) {
			return f, true
		}
	}
	return inventory.Forward{}, false
}

// deleteFormer deletes the App's endpoints that are no longer configured.
func (e *Endpoint) deleteFormer(ctx context.Context) error {
	for _, f := range e.Before.Forwards {
		if f.Listener() == e.id() {
			continue
		}
		if err := e.listeners.remove(ctx, f.Listener()); err != nil {
			return fmt.Errorf("could not remove the endpoint %s: %w", f.ListenAddress, err)
		}
	}
	return nil
}

// delete deletes the App's endpoints. If an attempt to create the first one has failed, no instance can have received traffic, so hasServed
// returns false from then on.
func (e *Endpoint) delete(ctx context.Context) error {
	if _, existed := e.current(); !existed && !e.created {
		return e.deleteFormer(ctx)
	}
	ours, err := e.Reader.Forwards(ctx, e.Network, e.Before.Name)
	if err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.found = e.found || len(ours) > 0 // stays true if an earlier attempt has already deleted the endpoints
	for _, f := range ours {
		if err := e.listeners.remove(ctx, f.Listener()); err != nil {
			return err
		}
	}
	if !e.found {
		clear(e.served)
	}
	return nil
}
