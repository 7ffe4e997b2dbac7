package monitor

import (
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// hiddenServices returns a problem for each service that the project's Docker sockets hide.
func (p project) hiddenServices() (problems []string) {
	if !slices.ContainsFunc(p.Instances, func(raw incus.Instance) bool { return raw.Config[app.KeyDockerSocket] != "" }) {
		return nil
	}

	lasting := p.Where(func(raw incus.Instance) bool { return !temporary.IsInstance(raw.Name) })
	for _, why := range listing.HiddenAmong(lasting) {
		problems = append(problems, strings.TrimSuffix(listing.HiddenWarning(why).Text, "."))
	}
	return problems
}
