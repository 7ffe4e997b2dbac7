package stack

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
)

// RunningImage returns the name of the image in the configuration of a service's instance, and the database in it. They are zero if unknown.
func RunningImage(config map[string]string) (string, version.Database) {
	r, err := parseRecord(config[app.KeyArguments])
	if err != nil || r == nil {
		return "", version.Database{}
	}
	return r.Summary.Image, r.Summary.Facts.Database
}

// RunningArguments returns the packed arguments of the stack of an instance, and whether its service is on a network of other stacks.
func RunningArguments(config map[string]string) (packed string, sharesNetwork bool) {
	r, err := parseRecord(config[app.KeyArguments])
	if err != nil || r == nil {
		return "", false
	}
	return r.Arguments, network.AnyIsShared(config[app.KeyStack], r.Access.Networks)
}
