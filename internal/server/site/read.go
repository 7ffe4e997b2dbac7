package site

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/boot"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/project"
)

// Incus is the part of Incus's API that Read uses.
type Incus interface {
	fleet.Incus
	fleet.PoolLister
	Project() string
	GetProject(ctx context.Context, name string) (*incus.Project, error)
	GetProfile(ctx context.Context, name string) (*incus.Profile, string, error)
	GetNetwork(ctx context.Context, name string) (*incus.Network, error)
}

// Read reads the environment of an App from the server. It only reads the parts that the plan p needs.
func Read(ctx context.Context, server Incus, want plan.Request, p plan.Plan, current inventory.App) (Site, error) {
	s, err := readServer(ctx, server)
	if err != nil {
		return Site{}, err
	}
	s.Drained = want.Drained

	a := want.App
	creates := p.Has(plan.Create, plan.Replace)
	needsBootKeys := p.Has(plan.Create, plan.Replace, plan.Update, plan.Start) // these actions write an instance's boot.* config keys
	// The resources are the App's profiles, its network and its storage pools.
	s.NeedsResources = creates || want.Endpoint != nil || len(a.Volumes)+len(a.Ports) > 0
	s.KnownPools = current.MountedPools()
	if !needsBootKeys && !s.NeedsResources {
		return s, nil
	}

	profiles, missing, err := readProfiles(ctx, server, a.Profiles)
	if err != nil {
		return Site{}, err
	}
	if s.NeedsResources {
		s.Profiles, s.MissingErrors = profiles, missing
		if err := s.readNetworkAndPools(ctx, server, a); err != nil {
			return Site{}, err
		}
	}
	if want.Endpoint != nil && s.Network != "" && s.NetworkDetails == nil { // the network comes from a profile, and has not been read yet
		s.NetworkDetails, err = server.GetNetwork(ctx, s.Network)
		if err != nil && !errors.Is(err, incus.ErrNotFound) {
			return Site{}, err
		}
	}

	setsStopTimeout := needsBootKeys && a.Lifecycle.StopTimeout != 0
	// The project's restrictions can forbid a stop timeout, the settings of a new instance, or the devices that publish ports.
	needsRules := setsStopTimeout || ((creates || len(a.Ports) > 0) && len(s.MissingErrors) == 0)
	if needsRules {
		read, err := server.GetProject(ctx, s.Project)
		if err != nil {
			return Site{}, fmt.Errorf("could not read project %s: %w", s.Project, err)
		}
		s.Rules = project.Rules(*read)
	}

	if needsBootKeys {
		// Record which boot.* config keys the provider may set. In a restricted project, the shutdown timeout counts as a low-level setting.
		s.Boot = boot.Defaults{
			CanAutorestart:        s.Server.HasExtension("instance_auto_restart"),
			AllowsShutdownTimeout: setsStopTimeout && (!s.Rules.Restricted() || s.Rules.Config[project.LowLevelKey(a.VM)] == "allow"),
			Profiles:              map[string]string{},
		}
		for _, profile := range profiles { // later profiles override earlier ones
			maps.Copy(s.Boot.Profiles, profile.Config)
		}
	}
	return s, nil
}

// readServer reads the server's nodes and features.
func readServer(ctx context.Context, server Incus) (Site, error) {
	info, err := server.GetServer(ctx)
	if err != nil {
		return Site{}, err
	}
	nodes, err := fleet.Read(ctx, server)
	if err != nil {
		return Site{}, err
	}
	s := Site{
		Fleet: nodes, Server: info, Project: cmp.Or(server.Project(), "default"),
		Version: info.Environment.ServerVersion, Architectures: slices.Clone(info.Environment.Architectures),
		StartsOnCreate:      info.HasExtension("instance_create_start"),
		RunsContainerImages: info.HasExtension("instance_oci"),
		ProtectsStart:       info.HasExtension("instance_protection_start"),
	}
	for _, node := range nodes.Nodes {
		if node.Architecture != "" && !slices.Contains(s.Architectures, node.Architecture) {
			s.Architectures = append(s.Architectures, node.Architecture)
		}
	}
	if nodes.Mode == fleet.Standalone {
		s.Node = nodes.Nodes[0].Name
	}
	return s, nil
}

// readProfiles returns the named profiles that exist, and an error in missing for each profile that does not.
func readProfiles(ctx context.Context, server Incus, names []string) (found []incus.Profile, missing []error, err error) {
	for _, name := range names {
		switch profile, _, err := server.GetProfile(ctx, name); {
		case errors.Is(err, incus.ErrNotFound):
			missing = append(missing, fmt.Errorf("profile %q does not exist in this project", name))
		case err != nil:
			return nil, nil, fmt.Errorf("could not read profile %s: %w", name, err)
		default:
			found = append(found, *profile)
		}
	}
	return found, missing, nil
}

// MissingNetwork is the error in Site.MissingErrors for a network that does not exist. Its value is the network's name.
type MissingNetwork string

func (name MissingNetwork) Error() string {
	return fmt.Sprintf("network %q does not exist", string(name))
}

// readNetworkAndPools determines the network and the storage pools of the instances. The App's own arguments override its profiles.
func (s *Site) readNetworkAndPools(ctx context.Context, server Incus, a renderer.App) (err error) {
	for _, profile := range s.Profiles { // later profiles override earlier ones
		for _, device := range profile.Devices {
			if device["type"] == "disk" && device["path"] == "/" {
				s.DefaultPool = device["pool"]
			}
		}
		s.Network = cmp.Or(inventory.ManagedNetwork(profile.Devices), s.Network)
	}

	if a.Network != "" {
		s.Network = a.Network
		network, err := server.GetNetwork(ctx, a.Network)
		s.NetworkDetails = network
		if errors.Is(err, incus.ErrNotFound) {
			s.MissingErrors = append(s.MissingErrors, MissingNetwork(a.Network))
		} else if err != nil {
			return err
		}
	}

	if a.StoragePool != "" {
		s.DefaultPool = a.StoragePool
		if _, err := server.GetStoragePool(ctx, a.StoragePool); errors.Is(err, incus.ErrNotFound) {
			s.MissingErrors = append(s.MissingErrors, fmt.Errorf("storage pool %q does not exist", a.StoragePool))
		} else if err != nil {
			return err
		}
	}

	s.KnownPools = append(s.KnownPools, s.DefaultPool)
	for _, v := range a.Volumes {
		s.KnownPools = append(s.KnownPools, v.Pool)
		if v.Common != nil { // the volume belongs to the App's stack
			s.KnownPools = append(s.KnownPools, v.Common.Pool)
		}
	}
	if len(a.Volumes) > 0 && len(s.MissingErrors) == 0 {
		s.Pools, err = fleet.Pools(ctx, server, s.KnownPools...)
	}
	return err
}
