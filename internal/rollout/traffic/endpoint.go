package traffic

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// Forwards is the part of Incus's API for network forwards.
type Forwards interface {
	GetNetworkForward(ctx context.Context, network, listen string) (*incus.NetworkForward, string, error)
	CreateNetworkForward(ctx context.Context, network string, forward incus.NetworkForward) error
	PatchNetworkForward(ctx context.Context, network, listen string, forward incus.NetworkForward) error
	DeleteNetworkForward(ctx context.Context, network, listen string) error
}

// Endpoint is the App's stable address: a network forward to one of its instances. After a switch, new connections go to the new
// instance, and established ones stay with the old one until they end.
type Endpoint struct {
	Incus   Forwards
	Reader  inventory.Reader
	Log     func(ctx context.Context, message string, fields map[string]any)
	Want    *app.Endpoint // configured endpoint; nil for none
	Network string
	Before  inventory.App // the App when the run began
	// Previous is the endpoint in the previous configuration; nil for none.
	Previous *app.Endpoint
	// Outdated reports whether an instance has the previous configuration and is being replaced.
	Outdated func(*inventory.Instance) bool

	mu        sync.Mutex
	created   bool              // whether this apply created the endpoint
	switched  time.Time         // when this apply last switched an endpoint; zero if it hasn't
	confirmed bool              // whether confirm has succeeded since the latest switch
	found     bool              // whether delete has found an endpoint
	served    map[string]string // the instances that this apply may have sent traffic to, by address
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

func (e *Endpoint) point(ctx context.Context, from, to *inventory.Instance) error {
	if from == nil {
		return e.switchTo(ctx, to)
	}
	return e.follow(ctx, from, to)
}

func (e *Endpoint) release(ctx context.Context, _ *inventory.Instance) error { return e.confirm(ctx) }

func (e *Endpoint) commit(ctx context.Context) error {
	if err := e.deleteFormer(ctx); err != nil {
		return err
	}
	return e.confirmSwitch(ctx)
}

// switchTo switches the endpoint to an instance. It creates the endpoint if it is missing.
func (e *Endpoint) switchTo(ctx context.Context, to *inventory.Instance) error {
	if e.Want == nil {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if _, existed := e.current(); !existed && !e.created && e.Outdated(to) {
		return nil // a rollback must not create an endpoint
	}
	address := to.AddressFor(e.Want.ListenAddress)
	if address == "" {
		return fmt.Errorf("instance %s has no address of the same IP version as the endpoint %s: %s", to.Name, e.Want.ListenAddress, to.Describe())
	}
	want := e.forward(address, e.ports(to))
	have, _, err := e.Incus.GetNetworkForward(ctx, e.Network, want.ListenAddress)
	switch {
	case errors.Is(err, incus.ErrNotFound):
		e.created = true // set before the request, which may succeed even if its response is lost
		e.Log(ctx, "create endpoint "+want.ListenAddress+" for "+to.Name, nil)
		return e.written(to.Name, address, e.Incus.CreateNetworkForward(ctx, e.Network, want))
	case err != nil:
		return err
	case !e.Reader.Owns(*have, e.Before.Name):
		return ForeignForward(want.ListenAddress, e.Network, *have)
	}
	was, is := inventory.ReadForward(e.Network, *have), inventory.ReadForward(e.Network, want)
	if was.Target == is.Target && slices.Equal(was.Ports, is.Ports) {
		e.serves(to.Name, address)
		return nil
	}
	e.Log(ctx, "switch endpoint "+want.ListenAddress+" to "+to.Name, nil)
	return e.written(to.Name, address, e.Incus.PatchNetworkForward(ctx, e.Network, want.ListenAddress, want))
}

// ports returns the ports to forward to an instance. An outdated instance may not listen on the new target ports.
func (e *Endpoint) ports(to *inventory.Instance) []app.Port {
	if e.Previous != nil && e.Outdated(to) {
		return e.Previous.Ports
	}
	return e.Want.Ports
}

// written records an attempt to switch the endpoint, and returns err. If the switch succeeded or may have succeeded, the instance counts
// as having served.
func (e *Endpoint) written(instance, address string, err error) error {
	e.switched, e.confirmed = e.Reader.Clock.Now(), false
	if err == nil || retry.Temporary(err) && !errors.Is(err, incus.ErrBusy) && !errors.Is(err, incus.ErrNoQuorum) {
		e.serves(instance, address)
	}
	return err
}

func (e *Endpoint) serves(instance, address string) {
	if e.served == nil {
		e.served = map[string]string{}
	}
	e.served[address] = instance
}

// forward builds the network forward that points the endpoint at address.
func (e *Endpoint) forward(address string, ports []app.Port) incus.NetworkForward {
	f := incus.NetworkForward{
		ListenAddress: app.CanonicalAddress(e.Want.ListenAddress),
		Description:   fmt.Sprintf("endpoint of App %s", e.Before.Name),
		Config:        map[string]string{app.KeyApp: e.Before.Name, app.KeyProject: e.Reader.Project(), app.KeyFormat: app.FormatTag},
	}
	for _, port := range ports {
		f.Ports = append(f.Ports, incus.NetworkForwardPort{
			Protocol: port.Protocol, ListenPort: strconv.Itoa(port.Listen), TargetPort: strconv.Itoa(port.Target), TargetAddress: address,
		})
	}
	return f
}

// follow switches the endpoint from a replaced instance to its successor, unless the endpoint points to a third, running instance. Endpoints
// that were removed from the configuration are switched too, because they must work until the rollout is complete.
func (e *Endpoint) follow(ctx context.Context, from, to *inventory.Instance) error {
	for _, f := range e.Before.Forwards {
		if e.wants(f) {
			continue
		}
		if err := e.followFormer(ctx, f, from, to); err != nil {
			return fmt.Errorf("could not update the previous endpoint %s: %w", f.ListenAddress, err)
		}
	}
	if e.Want == nil {
		return nil
	}
	listen := app.CanonicalAddress(e.Want.ListenAddress)
	have, _, err := e.Incus.GetNetworkForward(ctx, e.Network, listen)
	if errors.Is(err, incus.ErrNotFound) {
		return nil // the endpoint is created at the end of the apply
	}
	if err != nil {
		return err
	}
	if target := inventory.ReadForward(e.Network, *have).Target; !e.isOf(from, target, listen) && e.holder(target, listen) != "" {
		return nil
	}
	return e.switchTo(ctx, to)
}

// holder returns the name of the instance that had an address when the apply began or switched to it; empty for none.
func (e *Endpoint) holder(target, listen string) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	if name := e.served[target]; name != "" {
		return name
	}
	for _, i := range e.Before.Instances() {
		if i.Running && i.AddressFor(listen) == target {
			return i.Name
		}
	}
	return ""
}

// isOf reports whether target is the address of an instance. Incus shows no address for an instance that has crashed.
func (e *Endpoint) isOf(i *inventory.Instance, target, listen string) bool {
	return target != "" && (target == i.AddressFor(listen) || i.AddressFor(listen) == "" && e.holder(target, listen) == i.Name)
}

func (e *Endpoint) followFormer(ctx context.Context, f inventory.Forward, from, to *inventory.Instance) error {
	if e.Network != "" && f.Network != e.Network {
		return nil // f can't reach instances on the new network, and is deleted at the end of the apply
	}
	have, _, err := e.Incus.GetNetworkForward(ctx, f.Network, f.ListenAddress)
	if errors.Is(err, incus.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	address := to.AddressFor(f.ListenAddress)
	if !e.isOf(from, inventory.ReadForward(f.Network, *have).Target, f.ListenAddress) || address == "" || !e.Reader.Owns(*have, e.Before.Name) {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for n := range have.Ports {
		have.Ports[n].TargetAddress = address
	}
	e.Log(ctx, "switch former endpoint "+f.ListenAddress+" to "+to.Name, nil)
	err = e.Incus.PatchNetworkForward(ctx, f.Network, f.ListenAddress, incus.NetworkForward{Description: have.Description, Ports: have.Ports})
	e.switched, e.confirmed = e.Reader.Clock.Now(), false
	return err
}

// confirmSwitch is confirm if this apply has switched an endpoint.
func (e *Endpoint) confirmSwitch(ctx context.Context) error {
	if !e.wasSwitched() {
		return nil
	}
	return e.confirm(ctx)
}

// confirm makes sure that a switch takes effect. If two forwards of a network change concurrently, Incus 6.0.4 may store a change but not
// apply it until the next write. confirm triggers that write by setting a tag on the forward, after a pause to avoid the same race.
func (e *Endpoint) confirm(ctx context.Context) error {
	clock := e.Reader.Clock
	e.mu.Lock()
	defer e.mu.Unlock()
	for !e.confirmed {
		if wait := retry.LateForward - clock.Now().Sub(e.switched); !e.switched.IsZero() && wait > 0 {
			e.mu.Unlock() // other replicas may switch the endpoint meanwhile
			err := clock.Sleep(ctx, wait)
			e.mu.Lock()
			if err != nil {
				return err
			}
			continue
		}
		if err := e.rewrite(ctx); err != nil {
			return err
		}
		e.confirmed = true
	}
	return nil
}

func (e *Endpoint) rewrite(ctx context.Context) error {
	for _, network := range e.networks() {
		ours, err := e.Reader.RawForwards(ctx, network, e.Before.Name)
		if err == nil && len(ours) > 0 {
			times, _ := strconv.Atoi(ours[0].Config[app.KeyWritten])
			again := incus.NetworkForward{Description: ours[0].Description, Config: map[string]string{app.KeyWritten: strconv.Itoa(times + 1)}}
			err = e.Incus.PatchNetworkForward(ctx, network, ours[0].ListenAddress, again)
		}
		if err != nil && !errors.Is(err, incus.ErrNotFound) {
			return fmt.Errorf("could not update the endpoint's network forward: %w", err)
		}
	}
	return nil
}

// unconfirmed makes the next call of confirm ask Incus to apply the endpoints again.
func (e *Endpoint) unconfirmed() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.confirmed = false
}

// networks returns the networks of the App's current and former endpoints.
func (e *Endpoint) networks() []string {
	var all []string
	if e.Want != nil {
		all = append(all, e.Network)
	}
	for _, f := range e.Before.Forwards {
		all = append(all, f.Network)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// leadsTo reports whether any of the App's endpoints points to i.
func (e *Endpoint) leadsTo(ctx context.Context, i *inventory.Instance) (bool, error) {
	for _, network := range e.networks() {
		ours, err := e.Reader.Forwards(ctx, network, e.Before.Name)
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(ours, func(f inventory.Forward) bool { return e.isOf(i, f.Target, f.ListenAddress) }) {
			return true, nil
		}
	}
	return false, nil
}

// wants reports whether f is the currently configured endpoint.
func (e *Endpoint) wants(f inventory.Forward) bool {
	return e.Want != nil && f.ListenAddress == app.CanonicalAddress(e.Want.ListenAddress) && f.Network == e.Network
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
		if e.wants(f) {
			continue
		}
		if err := e.Incus.DeleteNetworkForward(ctx, f.Network, f.ListenAddress); err != nil && !errors.Is(err, incus.ErrNotFound) {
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
		if err := e.Incus.DeleteNetworkForward(ctx, f.Network, f.ListenAddress); err != nil && !errors.Is(err, incus.ErrNotFound) {
			return err
		}
	}
	if !e.found {
		clear(e.served)
	}
	return nil
}

// ForeignForward returns the error to report if f already occupies the listen address.
func ForeignForward(listen, network string, f incus.NetworkForward) error {
	owner := "another forward"
	if name := f.Config[app.KeyApp]; name != "" {
		owner = fmt.Sprintf("App %q in project %q", name, f.Config[app.KeyProject])
	}
	return fmt.Errorf("the listen address %s on network %q is used by %s: choose another address, or free this one first", listen, network, owner)
}
