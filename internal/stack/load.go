package stack

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// Draft holds the arguments of a stack together with its parsed Compose files. It is the input for planning.
type Draft struct {
	Arguments
	Project *compose.Project
}

// Load reads the Compose files of a stack. existing holds its current services. If the overlay check fails, Load returns the Draft together with the error.
func Load(ctx context.Context, a Arguments, existing Services) (*Draft, error) {
	a.Input.Project = a.Network.Project
	a.Input.CopiedFolders = existing.adoptedFolders() // these folders must remain volumes
	project, err := compose.Load(ctx, a.Input)
	// An earlier release gave ${PWD} another meaning in included files. A stack that depends on it keeps it, even if the load above has failed.
	if former := withFormerPWD(ctx, a.Input, project, existing); former != nil {
		a.Input.PWDOfFile = true
		project, err = former, nil
	}
	if err != nil {
		return nil, err
	}

	a.Overrides = withPreStartSteps(a.Overrides, project)
	d := &Draft{Arguments: a, Project: project}
	return d, d.checkOverlay()
}

// withPreStartSteps returns the overrides with an entry for each step of pre_start. A step has the settings and devices of its service, except for
// addresses and ports, and must not change the data of a service that stays stopped.
func withPreStartSteps(overrides map[string]Override, project *compose.Project) map[string]Override {
	overrides = maps.Clone(overrides)
	for _, s := range project.Services {
		if parent, has := overrides[s.Parent]; has {
			devices := maps.Clone(parent.Devices)
			maps.DeleteFunc(devices, func(_ string, device map[string]string) bool {
				return device["type"] == "nic" || device["type"] == "proxy"
			})
			overrides[s.Name] = Override{Stopped: parent.Stopped, Config: parent.Config, Devices: devices}
		}
	}
	return overrides
}

// checkOverlay returns an error if a stack on an overlay uses features that the overlay does not support. An overlay is an OVN network, which the stack
// uses instead of bridges if the argument uplink is set.
func (d *Draft) checkOverlay() error {
	if d.Network.Uplink == "" { // the stack uses bridges
		return nil
	}

	for _, s := range d.Project.Services {
		if s.App.Replicas > 1 {
			return fmt.Errorf("service %q has several replicas, but on an overlay a service has one address. Run one replica, or remove uplink", s.Name)
		}

		public := slices.IndexFunc(s.App.Ports, isPublic)
		if public >= 0 && d.ListenAddress == "" {
			return fmt.Errorf("service %q publishes %s, but an overlay can't use the server's addresses. Set listen_address", s.Name, s.App.Ports[public])
		}
	}
	return nil
}
