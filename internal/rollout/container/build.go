package container

import (
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// BuildProblems checks that this build of the provider includes a launcher for the architecture. A missing launcher is an error if the options restrict
// the container's privileges, because only the launcher can enforce them. Otherwise it is a warning, or no problem at all if the launcher can't be
// compiled for that architecture anyway.
func BuildProblems(architecture string, o launcher.Options) []inventory.Problem {
	if binary.For(architecture) != "" {
		return nil
	}
	return missingLauncherProblems(architecture, o)
}

func missingLauncherProblems(architecture string, o launcher.Options) []inventory.Problem {
	const install = "A plain `go build` or `go install` leaves it out. Run `make install` in a clone of the provider, and then `terraform init -upgrade`"
	isBuildable := binary.Builds[architecture] != ""
	dropsCapabilities := o.DroppedCaps != 0
	restrictsPrivileges := dropsCapabilities || o.NoNewPrivileges

	switch {
	case restrictsPrivileges && isBuildable:
		return []inventory.Problem{inventory.Refusal("cap_drop and no-new-privileges need the launcher, but this build of the provider has none for %s. %s",
			architecture, install)}
	case restrictsPrivileges:
		return []inventory.Problem{inventory.Refusal("cap_drop and no-new-privileges need the launcher, which doesn't exist for %s. "+
			"To run the service with more privileges, remove cap_drop and security_opt", architecture)}
	case isBuildable:
		return []inventory.Problem{{WarningTitle: noLauncherTitle, OfServer: true, Err: fmt.Errorf("this build of the provider has no launcher for %s, "+
			"so new containers won't start as in Docker. %s", architecture, install)}}
	}
	return nil
}
