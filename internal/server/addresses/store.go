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

// This file stores the allocation table as JSON in an Incus profile, because Incus can change a profile even while a node is offline. A writer must hold
// a lock (network.Lock), because the profile is overwritten without a check for concurrent changes.

const keyAllocations = app.TagPrefix + "addresses"

// Reader is the part of the Incus API that is needed to read an allocation table.
type Reader interface {
	GetNetwork(ctx context.Context, name string) (*incus.Network, error)
	GetProfile(ctx context.Context, name string) (*incus.Profile, string, error)
}

// Writer is the part of the Incus API that is needed to write an allocation table.
type Writer interface {
	CreateProfile(ctx context.Context, profile incus.Profile) error
	UpdateProfile(ctx context.Context, name string, profile incus.Profile, etag string) error
}

// ProfileName returns the name of the profile that stores a network's allocation table.
func ProfileName(network string) string { return "homelabops-network-" + network }

// FromProfile returns the allocation table stored in a profile, or nil if the profile contains no valid table.
func FromProfile(profile incus.Profile) *Allocations {
	var table Allocations
	if json.Unmarshal([]byte(profile.Config[keyAllocations]), &table) != nil {
		return nil
	}
	if _, err := ParseSubnet(table.Subnet.String()); err != nil || profile.Name != ProfileName(table.Network) {
		return nil
	}
	return &table
}

// Read returns the allocation table of a network, or nil if the table is missing or damaged. If the profile has an unsupported storage format, it
// returns an error, possibly together with the table.
func Read(ctx context.Context, server Reader, network string) (*Allocations, error) {
	profile, _, err := server.GetProfile(ctx, ProfileName(network))
	if errors.Is(err, incus.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("could not read the addresses of network %s: %w", network, err)
	}
	return FromProfile(*profile), app.CheckFormatTag("profile "+profile.Name, profile.Config)
}

// Find returns the allocation table from which the Apps of a project get their addresses on a network, or nil if the network is not a
// homelabops_network. It returns an error if the network belongs to another project or has lost its table.
func Find(ctx context.Context, server Reader, project string, network incus.Network) (*Allocations, error) {
	isOurs := network.Config[app.KeyNetwork] != ""
	isHidden := network.Managed && len(network.Config) == 0 // Incus hides the config from a client that may not change it
	if !isOurs && !isHidden {
		return nil, nil
	}
	table, err := Read(ctx, server, network.Name)
	if err != nil {
		return nil, err
	}

	owner := network.Config[app.KeyProject]
	if table != nil {
		owner = table.Project
	}
	switch {
	case table == nil && isHidden: // with neither tags nor a table, nothing marks the network as a homelabops_network
		return nil, nil
	case owner != project:
		return nil, inventory.Refusal("network %s belongs to project %s. Give this project a homelabops_network of its own", network.Name, owner).Err
	case table == nil:
		return nil, fmt.Errorf("%w: network %s has lost its profile %s. Apply its homelabops_network first, with all nodes online",
			ErrNoLedger, network.Name, ProfileName(network.Name))
	}
	return table, nil
}

// ErrNoLedger means that a network has lost its allocation table. The next apply of the homelabops_network writes the table again.
var ErrNoLedger = errors.New("no address can be given out")

// Write stores the table, and creates its profile if necessary.
func (a Allocations) Write(ctx context.Context, server Writer) error {
	text, _ := json.Marshal(a) // can't fail for strings and addresses
	profile := incus.Profile{
		Name: ProfileName(a.Network), Description: "homelabops: the addresses on network " + a.Network + ". Give it to no instance.",
		Config: map[string]string{app.KeyFormat: app.FormatTag, keyAllocations: string(text)},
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
