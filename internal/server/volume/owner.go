package volume

import (
	"context"
	"fmt"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Unwritable returns a hint for each volume that the user of an instance's container image can't write to.
func (s *Set) Unwritable(ctx context.Context, i *inventory.Instance) []string {
	uid, _ := strconv.Atoi(i.Config["oci.uid"]) // unset for root
	gid, _ := strconv.Atoi(i.Config["oci.gid"])
	if uid == 0 {
		return nil
	}
	var all []string
	for _, v := range s.All() {
		root, err := s.here().StatStoragePoolVolume(ctx, v.Pool, v.Name)
		if have, _, err := s.here().GetStoragePoolVolume(ctx, v.Pool, v.Name); err == nil {
			root.UID, root.GID = have.InsideIDs(root.UID, root.GID)
		}
		write := 0o002
		switch {
		case root.UID == uid:
			write = 0o200
		case root.GID == gid:
			write = 0o020
		}
		if err == nil && root.Mode&write == 0 {
			all = append(all, fmt.Sprintf("%s runs as user %d, who can't write to volume %q (owner %d:%d, mode %04o). Set `user` to the owner, or change the volume's owner.",
				i.Name, uid, v.Want.Name, root.UID, root.GID, root.Mode))
		}
	}
	return all
}
