package network

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file maintains the roster: an index of the project's bridges, stored as JSON in an Incus profile. It lets an apply find its peers in other
// stacks with one request, instead of reading every bridge.

// keyRoster is the config key of the profile under which the roster is stored.
const keyRoster = app.TagPrefix + "bridges"

// roster holds an entry for each bridge, keyed by bridge name. The entries duplicate the tags of the bridges. An apply reads any bridge that is
// missing from the roster, so a lost roster is rebuilt. Only the holder of the Lock writes the roster.
type roster map[string]rosterEntry

// rosterEntry describes a bridge to other stacks. It is empty for a bridge that can't be a peer. Its JSON names are part of app.Format.
type rosterEntry struct {
	Stack       string              `json:"stack,omitempty"`
	Generation  int                 `json:"generation,omitempty"`
	Gateway     netip.Prefix        `json:"gateway,omitzero"`
	Networks    map[string][]string `json:"networks,omitempty"` // the bridge's DNS names on each of its Compose networks
	Internal    bool                `json:"internal,omitempty"`
	HubNetworks []string            `json:"shared,omitempty"` // the subset of Networks that its hub serves; empty if it uses no hub

	isLegacy bool // the bridge was last written by a release without hubs; not stored
}

// newRosterEntry returns the entry for a bridge. It is empty for a bridge of another project, an OVN overlay, and a bridge without services.
func newRosterEntry(project string, s bridgeState) rosterEntry {
	if s.Config[app.KeyProject] != project || s.Type != "bridge" || len(s.Networks) == 0 {
		return rosterEntry{}
	}

	return rosterEntry{
		Stack: s.owner(), Generation: s.Generation, Gateway: gatewayOf(s.Network), Networks: s.Networks, Internal: s.Internal,
		isLegacy: s.isLegacy(),
	}
}

func (e rosterEntry) hub(project string) hub { return hub{project, e.HubNetworks, e.Internal} }

// bridges converts the entries to bridgeStates, filling in only the fields that peers need.
func (r roster) bridges() (all []bridgeState) {
	for _, name := range slices.Sorted(maps.Keys(r)) {
		e := r[name]
		config := map[string]string{app.KeyStack: e.Stack, "ipv4.address": e.Gateway.String()}
		all = append(all, bridgeState{incus.Network{Name: name, Config: config}, memberSummary{Generation: e.Generation, Networks: e.Networks}})
	}
	return all
}

// assignHubs sets the HubNetworks field of every entry, which determines the bridge's hub. before is the previous roster.
func (r roster) assignHubs(before roster) {
	isShared := r.sharedNetworks(before)
	for name, e := range r {
		e.HubNetworks = slices.DeleteFunc(slices.Sorted(maps.Keys(e.Networks)), func(network string) bool { return !isShared[network] })
		r[name] = e
	}
}

// sharedNetworks returns the Compose networks that need a hub, because at least two stacks are on them. There are two exceptions:
//   - A network that had a hub in before keeps it when only one stack is left, so that this stack's bridge doesn't have to change.
//   - A network with only legacy bridges gets no hub until one of those bridges is also on a network that has a hub.
func (r roster) sharedNetworks(before roster) map[string]bool {
	isShared := map[string]bool{}
	for _, e := range before {
		for _, network := range e.HubNetworks {
			isShared[network] = true
		}
	}

	stacks := map[string][]string{} // the stacks on each network
	for _, e := range r {
		for network := range e.Networks {
			stacks[network] = sortedUnion(stacks[network], []string{e.Stack})
		}
	}

	// A network that gets a hub can make further legacy bridges switch to hubs, so repeat until the set stops growing.
	for count := -1; count < len(isShared); {
		count = len(isShared)
		for _, e := range r {
			networks := slices.Collect(maps.Keys(e.Networks))
			usesHubs := !e.isLegacy || slices.ContainsFunc(networks, func(network string) bool { return isShared[network] })
			for _, network := range networks {
				if usesHubs && len(stacks[network]) > 1 {
					isShared[network] = true
				}
			}
		}
	}
	return isShared
}

// hubs returns the hubs that the bridges use, keyed by name.
func (r roster) hubs(project string) map[string]hub {
	all := map[string]hub{}
	for _, e := range r {
		if h := e.hub(project); h.name() != "" {
			all[h.name()] = h
		}
	}
	return all
}

func (r roster) where(matches func(rosterEntry) bool) roster {
	found := maps.Clone(r)
	maps.DeleteFunc(found, func(_ string, e rosterEntry) bool { return !matches(e) })
	return found
}

// encode returns the value for keyRoster. It leaves out legacy bridges without a hub, because an earlier release may still change them without
// updating the roster. If only empty entries remain, the project needs no roster, and encode returns "".
func (r roster) encode() string {
	kept := r.where(func(e rosterEntry) bool { return !e.isLegacy || len(e.HubNetworks) > 0 })
	if len(kept.where(func(e rosterEntry) bool { return e.Stack != "" })) == 0 {
		return ""
	}
	text, _ := json.Marshal(kept) // can't fail for strings and addresses
	return string(text)
}

// rosterName returns the name of the roster's profile. It depends on the project, because projects may share their profiles.
func rosterName(project string) string {
	return fmt.Sprintf("homelabops-bridges-%.4x", sha256.Sum256([]byte(project)))
}

// readRoster reads the stored roster. It returns nil if the profile is missing, and an empty roster if the content is damaged.
func readRoster(ctx context.Context, server Incus, project string) (roster, error) {
	profile, _, err := server.GetProfile(ctx, rosterName(project))
	if errors.Is(err, incus.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("could not read profile %s: %w", rosterName(project), err)
	}
	if err := app.CheckFormatTag("profile "+profile.Name, profile.Config); err != nil {
		return nil, err
	}

	var r roster
	if json.Unmarshal([]byte(profile.Config[keyRoster]), &r) != nil || r == nil {
		return roster{}, nil
	}
	return r, nil
}

// write replaces the stored roster with r. stored is the result of readRoster, and so is nil if the profile doesn't exist. The profile gets a network
// device on each hub, so that Incus shows the hub as in use and refuses to delete it.
func (r roster) write(ctx context.Context, server Incus, project string, stored roster) (err error) {
	profile := incus.Profile{
		Name: rosterName(project), Description: "homelabops: the bridges of stacks, and their shared networks. Give it to no instance.",
		Config:  map[string]string{app.KeyFormat: app.FormatTag, keyRoster: r.encode()},
		Devices: map[string]map[string]string{},
	}
	for name := range r.hubs(project) {
		profile.Devices[name] = map[string]string{"type": "nic", "network": name}
	}

	switch text := r.encode(); {
	case text == "" && stored != nil: // the profile exists, and is no longer needed
		err = server.DeleteProfile(ctx, profile.Name)
	case text == stored.encode(): // nothing has changed
	case stored == nil:
		err = server.CreateProfile(ctx, profile)
	default:
		err = server.UpdateProfile(ctx, profile.Name, profile, "")
	}
	if err != nil {
		return fmt.Errorf("could not write profile %s: %w", profile.Name, err)
	}
	return nil
}
