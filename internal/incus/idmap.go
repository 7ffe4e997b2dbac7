package incus

import (
	"encoding/json"
	"fmt"
)

// LastIDMapKey is the key of a custom volume with the map by which Incus has shifted its files. Incus sets it when an instance first uses the
// volume.
const LastIDMapKey = "volatile.idmap.last"

// ShiftedKey is "true" if a custom volume has the IDs of its containers on the disk, and is mapped at each mount.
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

// onHost returns the IDs that the host sees.
func (m idMap) onHost(uid, gid int) (hostUID, hostGID int, err error) {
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

func (m idMap) inside(uid, gid int) (insideUID, insideGID int) {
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

// InsideIDs converts the owner of a file in the volume to the IDs that a container sees. Incus 7.0.2 reports the IDs of the host, and later
// releases those of the container, so IDs outside the host's range stay as they are.
func (v *StorageVolume) InsideIDs(uid, gid int) (insideUID, insideGID int) {
	shift, _ := parseIDMap(v.Config[LastIDMapKey]) // without a map, the files are not shifted
	return shift.inside(uid, gid)
}
