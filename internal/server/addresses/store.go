package addresses

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file keeps a ledger in a profile, which Incus changes even while a node is offline. Only the holder of a network.Lock writes it.

const keyLedger = app.TagPrefix + "addresses"

// Reader is the part of Incus's API that reads a ledger.
type Reader interface {
	GetNetwork(ctx context.Context, name string) (*incus.Network, error)
	GetProfile(ctx context.Context, name string) (*incus.Profile, string, error)
}

// Writer is the part that writes it.
type Writer interface {
	CreateProfile(ctx context.Context, profile incus.Profile) error
	UpdateProfile(ctx context.Context, name string, profile incus.Profile, etag string) error
}

// ProfileName returns the name of the profile with a network's ledger.
func ProfileName(network string) string { return "homelabops-network-" + network }

// In returns the ledger of a profile; nil if it has none, or if that is damaged.
func In(profile incus.Profile) *Allocations {
	var l Allocations
	if json.Unmarshal([]byte(profile.Config[keyLedger]), &l) != nil {
		return nil
	}
	if _, err := ParseSubnet(l.Subnet.String()); err != nil || profile.Name != ProfileName(l.Network) {
		return nil
	}
	return &l
}

// Read returns the ledger of a network; nil if it is missing or damaged.
func Read(ctx context.Context, server Reader, network string) (*Allocations, error) {
	profile, _, err := server.GetProfile(ctx, ProfileName(network))
	if errors.Is(err, incus.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("could not read the addresses of network %s: %w", network, err)
	}
	return In(*profile), app.CheckFormatTag("profile "+profile.Name, profile.Config)
}

// Find returns the ledger from which the Apps of a project get their addresses on a network; nil if that is no homelabops_network.
func Find(ctx context.Context, server Reader, project string, network incus.Network) (*Allocations, error) {
	isOurs := network.Config[app.KeyNetwork] != ""
	isHidden := network.Managed && len(network.Config) == 0 // from a client that may not change it
	if !isOurs && !isHidden {
		return nil, nil
	}
	l, err := Read(ctx, server, network.Name)
	if err != nil {
		return nil, err
	}

	owner := network.Config[app.KeyProject]
	if l != nil {
		owner = l.Project
	}
	switch {
	case l == nil && isHidden:
		return nil, nil
	case owner != project:
		return nil, inventory.Refusal("network %s belongs to project %s. Give this project a homelabops_network of its own", network.Name, owner).Err
	case l == nil:
		return nil, fmt.Errorf("%w: network %s has lost its profile %s. Apply its homelabops_network first, with all nodes online",
			ErrNoLedger, network.Name, ProfileName(network.Name))
	}
	return l, nil
}

// ErrNoLedger means that a network lacks its ledger, which the next apply of that network writes again.
var ErrNoLedger = errors.New("no address can be given out")

// Write stores a ledger.
func (l Allocations) Write(ctx context.Context, server Writer) error {
	text, _ := json.Marshal(l) // can't fail for strings and addresses
	profile := incus.Profile{
		Name: ProfileName(l.Network), Description: "homelabops: the addresses on network " + l.Network + ". Give it to no instance.",
		Config: map[string]string{app.KeyFormat: app.FormatTag, keyLedger: string(text)},
	}

	err := server.UpdateProfile(ctx, profile.Name, profile, "")
	if errors.Is(err, incus.ErrNotFound) {
		err = server.CreateProfile(ctx, profile)
	}
	if err != nil {
		return fmt.Errorf("could not write profile %s: %w", profile.Name, err)
	}
	return nil
}
