package network

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// survey is the bridges of one stack, and what is known of the others without a request for each.
type survey struct {
	Network
	server  Incus
	names   []string // of all networks
	stored  roster
	present []segment // the stack's own, as the server has them
}

func (n Network) survey(ctx context.Context, server Incus) (s survey, err error) {
	s = survey{Network: n, server: server}
	s.stored, err = readRoster(ctx, server, n.Project) // first, so that no bridge of it is too new for the names
	if err != nil {
		return s, err
	}
	s.names, err = server.GetNetworkNames(ctx)
	if err != nil {
		return s, fmt.Errorf("could not list the networks: %w", err)
	}

	candidates, err := s.readWhere(ctx, s.mayBeOwn)
	s.present = slices.DeleteFunc(candidates, func(have segment) bool { return !n.owns(have.Config) })
	return s, err
}

func (s survey) mayBeOwn(name string) bool {
	stack := s.stored[name].Stack
	return s.mayOwn(name) && (stack == "" || stack == s.Owner)
}

// readWhere reads the networks whose names match, unless they have been deleted since.
func (s survey) readWhere(ctx context.Context, matches func(name string) bool) (all []segment, err error) {
	for _, name := range s.names {
		if !matches(name) {
			continue
		}
		have, err := s.server.GetNetwork(ctx, name)
		if errors.Is(err, incus.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("could not read network %s: %w", name, err)
		}
		all = append(all, segmentOf(*have))
	}
	return all, nil
}

// unusedHubs returns the hubs that exist, and that a roster lacks.
func (s survey) unusedHubs(r roster) []string {
	used := r.hubs(s.Project)
	return slices.DeleteFunc(slices.Clone(s.names), func(name string) bool {
		_, isUsed := used[name]
		return isUsed || !strings.HasPrefix(name, hubPrefix(s.Project))
	})
}

// viewPurpose says why a view is read.
type viewPurpose int

const (
	toCompare   viewPurpose = iota // a bridge of an earlier release is right as it is
	toChangeOwn                    // it needs the Lock for more than the rules of its ACLs
	toChangeAll                    // with the Lock
)

// reading is how a view is read.
type reading struct {
	purpose viewPurpose
	final   bool // otherwise the bridges that the layout lacks stay as they are
}

// view is the bridges of a stack with the members that a layout gives them.
type view struct {
	survey
	layout  Layout
	list    inventory.Project // with the states of the instances on the stack's bridges
	nodes   fleet.Fleet       // only if it matters
	own     []segment         // those of the layout, and those that it has left to other instances
	missing []Bridge
	unused  []string
	before  roster // what still holds of the stored one
	next    roster
}

func (n Network) read(ctx context.Context, server Incus, l Layout, how reading) (v view, err error) {
	v = view{layout: l, missing: l.Bridges()}
	v.survey, err = n.survey(ctx, server)
	if err != nil {
		return v, err
	}
	if err := v.readInstances(ctx); err != nil {
		return v, err
	}

	isOld := slices.ContainsFunc(v.present, segment.listsOtherStacks)
	if isOld || slices.ContainsFunc(l, func(m Member) bool { return m.Addressed }) {
		v.nodes, err = fleet.Read(ctx, server)
		if err != nil {
			return v, err
		}
	}

	changesOver := how.purpose != toCompare && len(v.nodes.Offline()) == 0 // Incus changes no bridge while a node is offline
	for _, have := range v.present {
		if err := v.add(ctx, have, how.final, changesOver); err != nil {
			return v, err
		}
	}
	return v, v.readOthers(ctx, how.purpose == toChangeAll || slices.ContainsFunc(v.own, segment.listsOtherStacks))
}

func (v *view) readInstances(ctx context.Context) (err error) {
	v.list, err = inventory.ReadProject(ctx, v.server, inventory.NoStates)
	if err != nil {
		return err
	}

	v.list, err = v.list.WithStates(ctx, v.server, func(raw incus.Instance) bool {
		return slices.ContainsFunc(v.present, func(s segment) bool { return s.attached(raw) })
	})
	return err
}

// add sorts a bridge of the stack into the view.
func (v *view) add(ctx context.Context, have segment, final, changesOver bool) (err error) {
	if err := app.CheckFormatTag("network "+have.Name, have.Config); err != nil {
		return err
	}

	at := slices.IndexFunc(v.missing, func(b Bridge) bool { return v.On(b).Name() == have.Name })
	if at < 0 {
		switch v.surplusOf(v.list.Where(have.attached), v.layout, final) {
		case deleteBridge:
			v.unused = append(v.unused, have.Name)
		case keepForOthers:
			v.own = append(v.own, segment{Network: have.Network})
		case keepAsItIs:
		}
		return nil
	}

	if have.Config["network"] != v.Uplink {
		return fmt.Errorf("%w: network %s has the uplink %q. To change uplink, destroy the stack first",
			inventory.ErrRefused, have.Name, have.Config["network"])
	}
	if incomplete(have.Network) {
		return nil
	}

	s := segment{have.Network, v.layout.on(v.missing[at])}
	s.UsesHubs = changesOver || !have.listsOtherStacks()
	s.Addressing, err = v.allocate(ctx, have, v.layout.only(v.missing[at]))
	v.own = append(v.own, s)
	v.missing = slices.Delete(v.missing, at, at+1)
	return err
}

// readOthers sets the rosters. If whole is true, it also reads the bridges that the stored one lacks.
func (v *view) readOthers(ctx context.Context, whole bool) error {
	v.before = roster{}
	for _, name := range v.names {
		if e, found := v.stored[name]; found {
			v.before[name] = e
		}
	}
	v.next = v.withOwn(v.before)
	if !whole {
		return nil
	}

	isOutdated, err := v.rosterIsOutdated(ctx)
	if err != nil {
		return err
	}
	if isOutdated {
		v.before = roster{}
	}
	found, err := v.readWhere(ctx, func(name string) bool {
		_, isKnown := v.before[name]
		isOwn := slices.ContainsFunc(v.present, func(s segment) bool { return s.Name == name })
		return !isKnown && !isOwn && nameEnd.MatchString(name) && !strings.HasPrefix(name, Prefix+"-")
	})

	known := maps.Clone(v.before)
	for _, s := range found {
		if !incomplete(s.Network) {
			known[s.Name] = entryOf(v.Project, s)
		}
	}
	v.next = v.withOwn(known)
	return err
}

// withOwn returns a roster with the stack's bridges as they will be.
func (v view) withOwn(others roster) roster {
	next := maps.Clone(others)
	for _, s := range slices.Concat(v.present, v.own) {
		next[s.Name] = entryOf(v.Project, s)
		if slices.Contains(v.unused, s.Name) || len(s.Networks) == 0 {
			delete(next, s.Name)
		}
	}
	next.assignHubs(v.before)
	return next
}

// rosterIsOutdated reports whether an earlier release has changed bridges that the roster has. That release rewrites all bridges of a shared
// network, so one of each tells.
func (v view) rosterIsOutdated(ctx context.Context) (bool, error) {
	witnesses := map[string]string{} // by network
	for _, s := range slices.Concat(v.present, v.own) {
		for _, peer := range s.peers(v.before.where(func(e entry) bool { return e.Stack != v.Owner }).segments()) {
			for network := range s.Networks {
				if _, isOn := peer.Networks[network]; isOn {
					witnesses[network] = peer.Name
				}
			}
		}
	}

	names := slices.Collect(maps.Values(witnesses))
	found, err := v.readWhere(ctx, func(name string) bool { return slices.Contains(names, name) })
	return slices.ContainsFunc(slices.Concat(found, v.present), func(s segment) bool {
		return v.before[s.Name].Stack != "" && s.listsOtherStacks()
	}), err
}
