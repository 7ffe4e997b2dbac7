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

// keyRoster is the tag of the profile that has the roster of a project.
const keyRoster = app.TagPrefix + "bridges"

// roster repeats what the tags of bridges say, by the name of the bridge. An apply that finds a bridge which it lacks reads that bridge, so a
// lost roster comes back. Only the holder of the Lock writes it.
type roster map[string]entry

// entry describes a bridge for other stacks. It is empty for one that can't be a peer. Its JSON names are part of app.Format.
type entry struct {
	Stack      string              `json:"stack,omitempty"`
	Generation int                 `json:"generation,omitempty"`
	Gateway    netip.Prefix        `json:"gateway,omitzero"`
	Networks   map[string][]string `json:"networks,omitempty"`
	Internal   bool                `json:"internal,omitempty"`
	Shared     []string            `json:"shared,omitempty"` // the networks of its hub

	listsOtherStacks bool
}

func entryOf(project string, s segment) entry {
	if s.Config[app.KeyProject] != project || s.Type != "bridge" || len(s.Networks) == 0 {
		return entry{}
	}

	return entry{
		Stack: s.owner(), Generation: s.Generation, Gateway: gatewayOf(s.Network), Networks: s.Networks, Internal: s.Internal,
		listsOtherStacks: s.listsOtherStacks(),
	}
}

func (e entry) hub(project string) hub { return hub{project, e.Shared, e.Internal} }

// segments returns the bridges with as much as their peers need.
func (r roster) segments() (all []segment) {
	for _, name := range slices.Sorted(maps.Keys(r)) {
		e := r[name]
		config := map[string]string{app.KeyStack: e.Stack, "ipv4.address": e.Gateway.String()}
		all = append(all, segment{incus.Network{Name: name, Config: config}, members{Generation: e.Generation, Networks: e.Networks}})
	}
	return all
}

// assignHubs sets entry.Shared.
func (r roster) assignHubs(before roster) {
	isShared := r.sharedNetworks(before)
	for name, e := range r {
		e.Shared = slices.DeleteFunc(slices.Sorted(maps.Keys(e.Networks)), func(network string) bool { return !isShared[network] })
		r[name] = e
	}
}

// sharedNetworks returns the networks that need a hub: those with two stacks. A network keeps its hub for the last stack, whose bridge would
// otherwise change. Bridges of an earlier release stay as they are, until one of their peers uses hubs.
func (r roster) sharedNetworks(before roster) map[string]bool {
	isShared := map[string]bool{}
	for _, e := range before {
		for _, network := range e.Shared {
			isShared[network] = true
		}
	}
	stacks := map[string][]string{} // by network
	for _, e := range r {
		for network := range e.Networks {
			stacks[network] = set(stacks[network], []string{e.Stack})
		}
	}

	for count := -1; count < len(isShared); {
		count = len(isShared)
		for _, e := range r {
			networks := slices.Collect(maps.Keys(e.Networks))
			usesHubs := !e.listsOtherStacks || slices.ContainsFunc(networks, func(network string) bool { return isShared[network] })
			for _, network := range networks {
				if usesHubs && len(stacks[network]) > 1 {
					isShared[network] = true
				}
			}
		}
	}
	return isShared
}

// hubs returns the hubs that the bridges use, by name.
func (r roster) hubs(project string) map[string]hub {
	all := map[string]hub{}
	for _, e := range r {
		if h := e.hub(project); h.name() != "" {
			all[h.name()] = h
		}
	}
	return all
}

func (r roster) where(matches func(entry) bool) roster {
	found := maps.Clone(r)
	maps.DeleteFunc(found, func(_ string, e entry) bool { return !matches(e) })
	return found
}

// text returns the value of keyRoster; empty if the project needs no roster. It lacks the bridges that an earlier release may still change.
func (r roster) text() string {
	kept := r.where(func(e entry) bool { return !e.listsOtherStacks || len(e.Shared) > 0 })
	if len(kept.where(func(e entry) bool { return e.Stack != "" })) == 0 {
		return ""
	}
	text, _ := json.Marshal(kept) // can't fail for strings and addresses
	return string(text)
}

// rosterName returns the name of the profile. Projects may share their profiles.
func rosterName(project string) string {
	return fmt.Sprintf("homelabops-bridges-%.4x", sha256.Sum256([]byte(project)))
}

// readRoster returns nil if the profile is missing, and an empty roster if it is damaged.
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

// write replaces the stored roster. The profile has a device on each hub, so that Incus shows the hub as used, and refuses to delete it.
func (r roster) write(ctx context.Context, server Incus, project string, stored roster) (err error) {
	profile := incus.Profile{
		Name: rosterName(project), Description: "homelabops: the bridges of stacks, and their shared networks. Give it to no instance.",
		Config:  map[string]string{app.KeyFormat: app.FormatTag, keyRoster: r.text()},
		Devices: map[string]map[string]string{},
	}
	for name := range r.hubs(project) {
		profile.Devices[name] = map[string]string{"type": "nic", "network": name}
	}

	switch text := r.text(); {
	case text == "" && stored != nil:
		err = server.DeleteProfile(ctx, profile.Name)
	case text == stored.text():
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
