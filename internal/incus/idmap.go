package incus

import (
	"encoding/json"
	"fmt"
)

// This file converts file owners between the IDs inside an unprivileged container and the IDs on the host. Incus "shifts" a volume by changing the owners
// of its files on disk to the host IDs.

// LastIDMapKey is the config key of a custom volume that stores the ID map with which Incus has shifted its files. Incus sets it when an instance first
// uses the volume.
const LastIDMapKey = "volatile.idmap.last"

// ShiftedKey is a config key of a custom volume. If it is "true", the files keep their container IDs on disk, and Incus maps the IDs for each mount.
const ShiftedKey = "security.shifted"

// idMap maps the user and group IDs of a container to those of the host. An empty map changes no ID.
type idMap []struct {
	Isuid, Isgid           bool
	Hostid, Nsid, Maprange int
}

func parseIDMap(text string) (m idMap, err error) {
	if text == "" {
		return nil, nil
	}
	if err := json.Unmarshal([]byte(text), &m); err != nil {
		return nil, fmt.Errorf("could not read the ID map of the volume: %w", err)
	}
	return m, nil
}

// toHost converts container IDs to host IDs. It returns an error if the map doesn't cover them.
func (m idMap) toHost(uid, gid int) (hostUID, hostGID int, err error) {
	if len(m) == 0 {
		return uid, gid, nil
	}
	hostUID, hostGID = -1, -1
	for _, r := range m {
		if r.Isuid && uid >= r.Nsid && uid < r.Nsid+r.Maprange {
			hostUID = uid - r.Nsid + r.Hostid
		}
		if r.Isgid && gid >= r.Nsid && gid < r.Nsid+r.Maprange {
			hostGID = gid - r.Nsid + r.Hostid
		}
	}
	if hostUID < 0 || hostGID < 0 {
		return 0, 0, fmt.Errorf("the owner %d:%d is outside the IDs of the instance", uid, gid)
	}
	return hostUID, hostGID, nil
}

// toContainer converts host IDs to container IDs. An ID that the map doesn't cover is returned unchanged.
func (m idMap) toContainer(uid, gid int) (insideUID, insideGID int) {
	insideUID, insideGID = uid, gid
	for _, r := range m {
		if r.Isuid && uid >= r.Hostid && uid < r.Hostid+r.Maprange {
			insideUID = uid - r.Hostid + r.Nsid
		}
		if r.Isgid && gid >= r.Hostid && gid < r.Hostid+r.Maprange {
			insideGID = gid - r.Hostid + r.Nsid
		}
	}
	return insideUID, insideGID
}

// InsideIDs converts the owner of a file in the volume to the IDs that a container sees. Incus 7.0.2 reports host IDs, while later releases report
// container IDs. To work with both, IDs outside the map's host range are returned unchanged.
func (v *StorageVolume) InsideIDs(uid, gid int) (insideUID, insideGID int) {
	shift, _ := parseIDMap(v.Config[LastIDMapKey]) // without a map, the files are not shifted
	return shift.toContainer(uid, gid)
}
