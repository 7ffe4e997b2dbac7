package plan

import (
	"maps"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

var blockDevice = regexp.MustCompile(`^/dev/(sd|vd|md|nvme|disk/|mapper/|zvol/)`)

// OutsideRestorePoints describes the data to which the instances can write, and which no rollback restores. joint is Plan.Joint.
func (s DesiredState) OutsideRestorePoints(joint bool) []string {
	devices := maps.Clone(s.App.Devices)
	maps.DeleteFunc(devices, func(_ string, device map[string]string) bool {
		_, isData := app.ServerData(device)
		return app.IsHostPath(device) && !isData && !blockDevice.MatchString(device["source"])
	})
	all := slices.Concat(app.DataDisks(devices), s.App.Container.Options.WrittenShares())

	ofStack := s.App.IsService()
	for _, v := range s.App.Volumes {
		switch {
		case v.ReadOnly:
		case ofStack && v.Existing != "":
			all = append(all, "the external volume "+v.Existing)
		case !ofStack && v.Shared && !joint:
			all = append(all, "the shared volume "+v.Name)
		}
	}
	return all
}
