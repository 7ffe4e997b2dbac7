package stack

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
)

// RunningImage returns the name of the image in the configuration of a service's instance, and the database in it. They are zero if unknown.
func RunningImage(config map[string]string) (string, version.Database) {
	r, err := parseRecord(config[app.KeyArguments])
	if err != nil || r == nil {
		return "", version.Database{}
	}
	return r.Summary.Image, r.Summary.Facts.Database
}
