package volume

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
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
			root.UID, root.GID = insideIDs(have.Config[usedKey], root.UID, root.GID)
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

// insideIDs converts the owner of a file to the IDs that a container sees. idmap is the map with which Incus has shifted the volume's files.
// Incus 7.0.2 reports the IDs of the host, and later releases those of the container, so IDs outside the host's range stay as they are.
func insideIDs(idmap string, uid, gid int) (insideUID, insideGID int) {
	var ranges []struct {
		Isuid, Isgid           bool
		Hostid, Nsid, Maprange int
	}
	_ = json.Unmarshal([]byte(idmap), &ranges) // without a map, the files are not shifted
	insideUID, insideGID = uid, gid
	for _, r := range ranges {
		if r.Isuid && uid >= r.Hostid && uid < r.Hostid+r.Maprange {
			insideUID = uid - r.Hostid + r.Nsid
		}
		if r.Isgid && gid >= r.Hostid && gid < r.Hostid+r.Maprange {
			insideGID = gid - r.Hostid + r.Nsid
		}
	}
	return insideUID, insideGID
}
