package plan

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// addVolumes adds a disk device to spec for each of the App's volumes. It omits "pool" if none is configured, and "source" if the volume's
// name depends on the generation.
func addVolumes(spec *renderer.Spec, s DesiredState, key string, perGeneration bool) {
	for _, v := range s.App.Volumes {
		device := map[string]string{"type": "disk", "path": v.Path}
		if v.Shared || v.Existing != "" || !perGeneration {
			device["source"] = v.Source(s.VolumeName(key, v))
		}
		if v.Pool != "" {
			device["pool"] = v.Pool
		}
		if v.ReadOnly {
			device["readonly"] = "true"
		}
		spec.Devices[v.Name] = device
		if spec.InPlace.Volumes == nil {
			spec.InPlace.Volumes = map[string]string{}
		}
		spec.InPlace.Volumes[v.Name] = fmt.Sprintf("size %s, retain %t", cmp.Or(v.Size, "default"), !v.Discard)
	}
}

// CheckVolumes returns an error for each volume that has several writers but isn't marked share_safe.
func CheckVolumes(s DesiredState) []error {
	var all []error
	replicas := s.ReplicaList()
	for _, v := range s.App.Volumes {
		own := v
		own.Existing = ""
		if v.Existing != "" && slices.ContainsFunc(replicas, func(r app.Replica) bool { return s.VolumeName(r.Key, own) == v.Existing }) {
			all = append(all, fmt.Errorf("volumes.%s.existing is %q, a volume that this App already manages: remove `existing`", v.Name, v.Existing))
		}
		if v.Existing != "" && !v.Shared && len(replicas) > 1 {
			all = append(all, fmt.Errorf("existing volume %q of App %q would be written by %d replicas at once (%s): remove the argument `existing` to give each replica its own volume, or set shared and share_safe if sharing is safe",
				v.Existing, s.App.Name, len(replicas), keysText(replicas)))
		}
		if v.Shared && v.ShareSafe == "" && len(replicas) > 1 {
			all = append(all, fmt.Errorf("volume %q of App %q would be written by %d replicas at once (%s): set shared = false to give each replica its own volume, or explain in share_safe why sharing is safe",
				v.Name, s.App.Name, len(replicas), keysText(replicas)))
		}
	}
	return all
}

// CheckVolumeChange returns an error for each volume change that is not possible. It compares only the configurations; the rollout checks
// the actual sizes on the server.
func CheckVolumeChange(before, after renderer.App) []error {
	var all []error
	for _, v := range after.Volumes {
		was, had := before.Volume(v.Name)
		if !had || v.Existing != was.Existing {
			continue
		}
		if _, err := v.Grows(was.Size); errors.Is(err, renderer.ErrShrinks) {
			all = append(all, fmt.Errorf("volume %q would shrink from %s to %s: volumes can only grow", v.Name, was.Size, v.Size))
		}
		if v.Shared && v.Pool != was.Pool && v.Pool != "" && was.Pool != "" {
			all = append(all, fmt.Errorf("shared volume %q can't move out of pool %q: set pool = %q again. To move the data, add a volume with another name in pool %q, copy the data, then remove the old volume", v.Name, was.Pool, was.Pool, v.Pool))
		}
		if v.Shared != was.Shared {
			all = append(all, fmt.Errorf("volume %q can't change between shared = true and shared = false: add a volume with another name, copy the data, then remove the old volume", v.Name))
		}
	}
	return all
}

// CheckWriters returns an error for each disk device that several instances would write to at once. Pool-backed disks of per-node replicas are
// left to the preflight, which can ask the server whether the nodes share the pool.
func CheckWriters(s DesiredState, class app.Class) []error {
	var all []error
	for _, disk := range app.ExclusiveResources(s.App.Devices) {
		device := s.App.Devices[disk.Device]
		switch {
		case device["type"] != "disk", s.SharesSafely:
		case len(s.ReplicaList()) > 1 && (!s.Replicas.PerNode || (!app.IsHostPath(device) && device["pool"] == "")):
			all = append(all, SeveralWriters(s, disk))
		case !class.Atomic() && class != app.ExclusiveHolder:
			all = append(all, fmt.Errorf("device %q of App %q (%s) would be written by two instances at once during an update: "+
				"set readonly = \"true\" on the device, or use volumes instead", disk.Device, s.App.Name, disk.What))
		}
	}
	return all
}

// SeveralWriters returns the error for a disk that several replicas would write to.
func SeveralWriters(s DesiredState, disk app.ExclusiveResource) error {
	replicas := s.ReplicaList()
	perNode := ""
	if !s.Replicas.PerNode && app.IsHostPath(s.App.Devices[disk.Device]) {
		perNode = fmt.Sprintf(", use replicas = %q", app.PerNode)
	}
	return fmt.Errorf("device %q of App %q (%s) would be written by %d replicas at once (%s): set readonly = \"true\" on the device%s, "+
		"or use volumes instead: one for each replica, or a shared one with share_safe",
		disk.Device, s.App.Name, disk.What, len(replicas), keysText(replicas), perNode)
}

func keysText(replicas []app.Replica) string {
	var keys []string
	for _, r := range replicas {
		keys = append(keys, r.Key)
	}
	return inventory.Joined(keys)
}

// IrreplaceableVolumes returns the volumes of a cluster's members whose data is neither replicated nor given up.
func (s DesiredState) IrreplaceableVolumes(kind renderer.Renderer) []renderer.Volume {
	return slices.DeleteFunc(s.App.UnreplicatedVolumes(kind), func(v renderer.Volume) bool { return s.Rollout.Accepted.Discards(path.Clean(v.Path)) })
}

// whyLosesVolumes returns the reason why the members of a cluster must not be replaced, or "" if they may. A repair and a return can't wait for the
// user's decision, so they go ahead and leave the old volumes on the server.
func (p *Plan) whyLosesVolumes(want Request) string {
	if !p.Class.AllowsRolling() || p.RestorePoint != "" || p.repairsCluster(want.Expected) {
		return ""
	}

	for _, v := range p.irreplaceable {
		if slices.ContainsFunc(p.Tasks, func(t Task) bool { return t.Action == Replace && t.Current.Mounts[v.Name].Volume != "" }) {
			return fmt.Sprintf("each new member starts with empty volumes, and the cluster doesn't replicate volume %[1]q (at %[2]s). "+
				"For data that has to outlast updates, use a volume with shared = true and another name in its place; the present volumes then stay "+
				"on the server. If an update may delete the data, or the volume is a tablespace, set rollout = { discard = [%[2]q] }", v.Name, v.Path)
		}
	}
	return ""
}
