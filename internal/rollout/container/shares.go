package container

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/hostpath"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lxc"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// This file handles shares: folders on a NAS that a service mounts over NFS or SMB. A container can't mount them itself, so the server does that through
// raw.lxc, and the launcher waits for the mount.

// withoutMountOptions returns a copy of the shares for the launcher's settings. The mount options are removed because they may contain a password.
func withoutMountOptions(shares []launcher.Share) []launcher.Share {
	shares = slices.Clone(shares)
	for n := range shares {
		shares[n].Options = nil
	}
	return shares
}

// shareProblems returns an error for each share that can't be mounted, and a warning for each NFS share whose file owners the container won't see.
func shareProblems(target site.Site, spec renderer.Spec) (all []inventory.Problem) {
	shares := spec.Container.Options.Shares
	if len(shares) > 0 && !AllowsLowLevel(target) {
		return []inventory.Problem{{Err: fmt.Errorf("%s, which a volume on NFS or SMB needs: %s", lowLevelForbiddenText(target), lowLevelHint)}}
	}

	// A container sees the real owners of the files only if it is privileged, or if the user maps IDs with raw.idmap.
	mapsOwners := app.IsTrue(configValue(target, spec, "security.privileged")) || configValue(target, spec, "raw.idmap") != ""
	for _, share := range shares {
		if !lxc.HasPlainOptions(share) {
			all = append(all, inventory.Problem{Err: fmt.Errorf("a secret of the share %s has a comma, a double quote or a line break, "+
				"which mount can't pass on. Choose another one on the NAS", share)})
		}
		if share.IsNFS() && !mapsOwners {
			all = append(all, inventory.Warning("Owners are not mapped", "on the share %s, the service has the rights of any other user, "+
				"and files seem to belong to user 65534. That is enough if the NAS maps all users to one. %s", share,
				strings.TrimSuffix(hostpath.OwnersAdvice(spec.InPlace.Config[app.KeyService]), ".")).As(app.ShownOnce))
		}
	}
	return all
}
