package mount

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// ImageWarnings returns a warning if the image declares VOLUME folders that no disk covers, because their data is lost with each update. image is nil
// if the image's configuration is unknown.
func ImageWarnings(kind renderer.Type, spec renderer.Spec, profiles []incus.Profile, image *app.ImageConfig) []inventory.Problem {
	if image == nil {
		return nil
	}

	devices := map[string]map[string]string{}
	for _, profile := range profiles { // later profiles override earlier ones
		maps.Copy(devices, profile.Devices)
	}
	maps.Copy(devices, spec.Devices)
	var mounts []string
	for _, device := range devices {
		if at := path.Join("/", device["path"]); device["type"] == "disk" && at != "/" {
			mounts = append(mounts, at)
		}
	}

	// A folder loses nothing if a disk covers it, or if the App's type is known not to use it.
	lost := slices.DeleteFunc(slices.Clone(image.Volumes), func(folder string) bool {
		return slices.Contains(kind.UnusedVolumes, folder) || slices.ContainsFunc(mounts, func(at string) bool { return app.PathIsWithin(folder, at) })
	})
	if len(lost) == 0 {
		return nil
	}
	return []inventory.Problem{{WarningTitle: "Data is not on a volume", OfImage: true, Err: fmt.Errorf("the image declares VOLUME %s. "+
		"That data is lost with each update. "+
		"To keep it, add an entry with path = %q to volumes. For temporary data, add the path to tmpfs", strings.Join(lost, ", "), lost[0])}}
}
