package stack

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
)

// RunningImage returns the image name and the database software that are recorded in the Incus configuration of a service's instance. It returns zero
// values if the instance has no readable record.
func RunningImage(config map[string]string) (string, version.Database) {
	r, err := parseRecord(config[app.KeyArguments])
	if err != nil || r == nil {
		return "", version.Database{}
	}
	return r.Summary.Image, r.Summary.ImageInfo.Database
}

// RunningArguments returns the stack's serialized arguments (see Arguments.Serialized) from the Incus configuration of a service's instance, and whether
// the service is on a network shared with other stacks.
func RunningArguments(config map[string]string) (packed string, sharesNetwork bool) {
	r, err := parseRecord(config[app.KeyArguments])
	if err != nil || r == nil {
		return "", false
	}
	return r.Arguments, network.AnyIsShared(config[app.KeyStack], r.Access.Networks)
}
