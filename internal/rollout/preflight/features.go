package preflight

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file checks that the server's version of Incus has the features that a new instance needs. The server announces its features as API
// extensions.

// featureUsage holds the properties of a new instance that determine which features of Incus it needs.
type featureUsage struct {
	spec             renderer.Spec
	newVolumes       []renderer.Volume // volumes that the apply may create
	isContainerImage bool              // the image is a container image
	registryLogin    plan.ImageRemote  // the registry from which the server downloads the image; zero if it downloads none
}

// feature is something that older releases of Incus lack.
type feature struct {
	// extension is the API extension of the feature. If the feature has none, it is another extension that came with the same release.
	extension string
	since     string // the first version of Incus with the feature
	// describeUse describes how an instance uses the feature. It returns "" if the instance doesn't.
	describeUse  func(featureUsage) string
	workaround   string // what the user can do instead of upgrading Incus
	warningTitle string // set if the App may work without the feature, so that its absence is only a warning
}

var features = []feature{
	{
		extension: "storage_initial_owner", since: "6.8", workaround: "create the volume yourself and name it in `existing`",
		describeUse: func(u featureUsage) string {
			for _, v := range u.newVolumes {
				if u.isContainerImage || v.Owner != "" || v.Mode != "" {
					return fmt.Sprintf("setting the owner and mode of volume %q", v.Name)
				}
			}
			return ""
		},
	},
	{
		extension: "instance_oci_entrypoint", since: "6.11", workaround: "use a system image",
		describeUse: func(u featureUsage) string {
			c := u.spec.Container
			return textIf(u.isContainerImage && (c.ChangesCommand() || c.User != "" || c.WorkingDir != ""),
				"setting the command, user or working directory of a container image, by an argument or by the App type,")
		},
	},
	{
		extension: "custom_volume_sftp", since: "6.13", warningTitle: "New volumes start empty",
		workaround: "make sure that the software needs none of these files",
		describeUse: func(u featureUsage) string {
			return textIf(u.isContainerImage && len(u.newVolumes) > 0, "copying the files of the image into a new volume")
		},
	},
	{
		extension: "custom_volume_sftp", since: "6.13", workaround: "choose a path outside the volume, and let the instance copy the file when it starts",
		describeUse: func(u featureUsage) string {
			for _, f := range u.spec.AllFiles() {
				if f.Volume != "" {
					return fmt.Sprintf("writing the file %s to volume %q", f.Path, f.Volume)
				}
			}
			return ""
		},
	},
	{
		extension: "disk_attached", since: "6.15", workaround: "remove send_login from `image_remotes`, and run `skopeo login` on the server",
		describeUse: func(u featureUsage) string {
			return textIf(u.registryLogin.Username != "", "logging in to "+u.registryLogin.Server)
		},
	},
	{
		extension: "container_disk_tmpfs", since: "6.16", workaround: "remove the device",
		describeUse: func(u featureUsage) string {
			for _, name := range slices.Sorted(maps.Keys(u.spec.Devices)) {
				if source := u.spec.Devices[name]["source"]; source == "tmpfs:" || source == "tmpfs-overlay:" {
					return fmt.Sprintf("the source %q of device %q", source, name)
				}
			}
			return ""
		},
	},
	{
		extension: "oci_network_config", since: "7.0.1 (or 7.2)", workaround: "remove the key, and set the DNS servers on the network",
		describeUse: func(u featureUsage) string {
			for _, key := range slices.Sorted(maps.Keys(u.spec.Config)) {
				if strings.HasPrefix(key, "oci.dns.") {
					return "the key " + key
				}
			}
			return ""
		},
	},
	{
		extension: incus.RecommendedExtension, since: "7.0.2 (or 7.5.1)", warningTitle: "Login may fail",
		workaround: "use an access token with only letters, digits and the characters -_.~$&+,;= in `image_remotes`",
		describeUse: func(u featureUsage) string {
			return textIf(incus.LoginNeedsEncoding(u.registryLogin.Username, u.registryLogin.Password),
				"logging in to "+u.registryLogin.Server+" with characters such as @ / : # % !")
		},
	},
}

func textIf(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

// missingFeatures returns a problem for each feature that a new instance uses and the server lacks.
func missingFeatures(server *incus.Server, u featureUsage) []inventory.Problem {
	var all []inventory.Problem
	for _, f := range features {
		if server.HasExtension(f.extension) {
			continue
		}
		if use := f.describeUse(u); use != "" {
			all = append(all, inventory.Problem{WarningTitle: f.warningTitle, Err: fmt.Errorf("%s requires Incus %s or later, and this server has %s: "+
				"upgrade Incus to %s, or %s.\n%s", use, f.since, server.Environment.ServerVersion, server.Recommended(), f.workaround,
				server.WhereToUpgrade())})
		}
	}
	return all
}
