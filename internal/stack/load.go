package stack

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// Draft holds the arguments of a stack together with its parsed Compose files. It is the input for planning.
type Draft struct {
	Arguments
	Project *compose.Project

	earlier projectAtLevel
}

// Load reads the Compose files of a stack. known holds the existing services. If an earlier release of the provider created them, that affects how
// the files are interpreted.
func Load(ctx context.Context, a Arguments, known Services) (*Draft, error) {
	a.Input.Project = a.Network.Project
	a.Input.Copied = known.adoptedFolders()
	project, err := compose.Load(ctx, a.Input)
	if former := withFormerPWD(ctx, a.Input, project, known); former != nil {
		a.Input.PWDOfFile = true
		project, err = former, nil
	}
	if err != nil {
		return nil, err
	}

	d := &Draft{Arguments: a, Project: project}
	d.earlier = d.readAtStoredLevel(ctx, known)
	return d, d.checkOverlay()
}

// checkOverlay returns an error if a stack on an overlay network (argument uplink) uses features that the overlay does not support.
func (d *Draft) checkOverlay() error {
	if d.Network.Uplink == "" {
		return nil
	}

	for _, s := range d.Project.Services {
		if s.App.Replicas > 1 {
			return fmt.Errorf("service %q has several replicas, but on an overlay a service has one address. Run one replica, or remove uplink", s.Name)
		}

		public := slices.IndexFunc(s.App.Ports, isPublic)
		if public >= 0 && d.Listen == "" {
			return fmt.Errorf("service %q publishes %s, but an overlay can't use the server's addresses. Set listen_address", s.Name, s.App.Ports[public])
		}
	}
	return nil
}
