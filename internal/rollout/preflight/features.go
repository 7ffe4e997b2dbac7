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

// usage lists the features of the server that a new instance needs.
type usage struct {
	spec      renderer.Spec
	volumes   []renderer.Volume // volumes that the apply may create
	container bool              // the image is a container image
	login     plan.ImageRemote  // the registry from which the server downloads the image; zero if it downloads none
}

// feature is something that older releases of Incus lack.
type feature struct {
	// extension is the API extension of the feature. If the feature has none, it is another extension that came with the same release.
	extension string
	since     string
	// use describes how an instance uses the feature. It returns "" if the instance doesn't.
	use     func(usage) string
	instead string // what to do other than upgrading
	notice  string // title of a warning, if the App may work without the feature
}

var features = []feature{
	{
		extension: "storage_initial_owner", since: "6.8", instead: "create the volume yourself and name it in `existing`",
		use: func(u usage) string {
			for _, v := range u.volumes {
				if u.container || v.Owner != "" || v.Mode != "" {
					return fmt.Sprintf("setting the owner and mode of volume %q", v.Name)
				}
			}
			return ""
		},
	},
	{
		extension: "instance_oci_entrypoint", since: "6.11", instead: "use a system image",
		use: func(u usage) string {
			c := u.spec.Container
			return when(u.container && (c.ChangesCommand() || c.User != "" || c.WorkingDir != ""),
				"setting the command, user or working directory of a container image, by an argument or by the App type,")
		},
	},
	{
		extension: "custom_volume_sftp", since: "6.13", notice: "New volumes start empty", instead: "make sure that the software needs none of these files",
		use: func(u usage) string {
			return when(u.container && len(u.volumes) > 0, "copying the files of the image into a new volume")
		},
	},
	{
		extension: "custom_volume_sftp", since: "6.13", instead: "choose a path outside the volume, and let the instance copy the file when it starts",
		use: func(u usage) string {
			for _, f := range u.spec.AllFiles() {
				if f.Volume != "" {
					return fmt.Sprintf("writing the file %s to volume %q", f.Path, f.Volume)
				}
			}
			return ""
		},
	},
	{
		extension: "disk_attached", since: "6.15", instead: "set send_login = false in `image_remotes`, and run `skopeo login` on the server",
		use: func(u usage) string { return when(u.login.Username != "", "logging in to "+u.login.Server) },
	},
	{
		extension: "container_disk_tmpfs", since: "6.16", instead: "remove the device",
		use: func(u usage) string {
			for _, name := range slices.Sorted(maps.Keys(u.spec.Devices)) {
				if source := u.spec.Devices[name]["source"]; source == "tmpfs:" || source == "tmpfs-overlay:" {
					return fmt.Sprintf("the source %q of device %q", source, name)
				}
			}
			return ""
		},
	},
	{
		extension: "oci_network_config", since: "7.0.1 (or 7.2)", instead: "remove the key, and set the DNS servers on the network",
		use: func(u usage) string {
			for _, key := range slices.Sorted(maps.Keys(u.spec.Config)) {
				if strings.HasPrefix(key, "oci.dns.") {
					return "the key " + key
				}
			}
			return ""
		},
	},
	{
		extension: incus.RecommendedExtension, since: "7.0.2 (or 7.5.1)", notice: "Login may fail",
		instead: "use an access token with only letters, digits and the characters -_.~$&+,;= in `image_remotes`",
		use: func(u usage) string {
			return when(incus.LoginNeedsEncoding(u.login.Username, u.login.Password),
				"logging in to "+u.login.Server+" with characters such as @ / : # % !")
		},
	},
}

func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

// missingFeatures returns a problem for each feature that a new instance uses and the server lacks.
func missingFeatures(server *incus.Server, u usage) []inventory.Problem {
	var all []inventory.Problem
	for _, f := range features {
		if server.HasExtension(f.extension) {
			continue
		}
		if use := f.use(u); use != "" {
			all = append(all, inventory.Problem{WarningTitle: f.notice, Err: fmt.Errorf("%s requires Incus %s or later, and this server has %s: "+
				"upgrade Incus to %s, or %s.\n%s", use, f.since, server.Environment.ServerVersion, server.Recommended(), f.instead,
				server.WhereToUpgrade())})
		}
	}
	return all
}
