package plan

import (
	"maps"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// blockDevice matches the host paths of disks and partitions.
var blockDevice = regexp.MustCompile(`^/dev/(sd|vd|md|nvme|disk/|mapper/|zvol/)`)

// OutsideRestorePoints lists the data that the App's instances can write but a rollback doesn't restore, such as host folders, block devices and
// external volumes. The entries are phrases for messages to the user. joint reports whether all replicas stop together for one restore point.
// Only then are the shared volumes of an App outside a stack restored.
func (s DesiredState) OutsideRestorePoints(joint bool) []string {
	// Ignore host paths that are neither data folders nor block devices.
	devices := maps.Clone(s.App.Devices)
	maps.DeleteFunc(devices, func(_ string, device map[string]string) bool {
		_, isData := app.ServerDataPath(device)
		return app.IsHostPath(device) && !isData && !blockDevice.MatchString(device["source"])
	})
	all := slices.Concat(app.DataDisks(devices), s.App.Container.Options.WrittenShares())

	ofStack := s.App.IsService()
	for _, v := range s.App.Volumes {
		switch {
		case v.ReadOnly: // the App can't change it
		case ofStack && v.Existing != "":
			all = append(all, "the external volume "+v.Existing)
		case !ofStack && v.Shared && !joint:
			all = append(all, "the shared volume "+v.Name)
		}
	}
	return all
}
