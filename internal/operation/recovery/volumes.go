package recovery

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file matches the volumes of a backup with the volumes in the configuration, and chooses the name, pool and node of each restored volume.

// desiredVolume is a volume that the configuration declares and the provider manages.
type desiredVolume struct {
	renderer.Volume
	name, app, replica string // name is the volume's name in Incus
	pool               string // empty for the pool of the root disk
	ofCluster          bool   // the App is a cluster, such as PostgreSQL, in which every member's volume has all data
}

// matches reports whether v identifies this volume. For a cluster, the volume of any replica matches.
func (w desiredVolume) matches(v volume.Identity) bool {
	if w.ofCluster {
		return v.Is(w.app, v.Config[app.KeyReplica], w.Volume)
	}
	return v.Is(w.app, w.replica, w.Volume)
}

// key returns the volume's name in the configuration, which is also the value of its tag app.KeyVolume.
func (w desiredVolume) key() string {
	if w.Common != nil {
		return w.Common.Key
	}
	return w.Name
}

// desiredVolumes returns the managed volumes of all replicas in the group, without duplicates. For a cluster, only the first replica counts.
func (j *Job) desiredVolumes() (all []desiredVolume) {
	isCluster := j.source != nil
	for _, want := range j.Wants {
		replicas := want.ReplicaList()
		if isCluster {
			replicas = replicas[:min(len(replicas), 1)]
		}
		for _, replica := range replicas {
			for _, v := range want.App.Volumes {
				w := desiredVolume{v, want.VolumeName(replica.Key, v), want.App.Name, replica.Key, v.Pool, isCluster}
				if v.Common != nil {
					w.pool = v.Common.Pool
				}
				if v.Existing == "" && !slices.ContainsFunc(all, func(other desiredVolume) bool { return other.name == w.name }) {
					all = append(all, w)
				}
			}
		}
	}
	return all
}

func isDesired(all []desiredVolume, v backup.Volume) bool {
	return slices.ContainsFunc(all, func(w desiredVolume) bool { return w.matches(v.Identity) })
}

// planVolumes describes the Incus volume to create for each volume of a backup, keyed by the volume's folder in the backup. The new volume goes into the
// pool of the existing volume if there is one, and otherwise where the rollout will look for it.
func (j *Job) planVolumes(ctx context.Context, f *openedBackup) (map[string]volume.Partial, error) {
	host, err := j.Engine.HostLike(ctx, j.Wants)
	if err != nil {
		return nil, err
	}
	node, err := j.chooseNode(ctx)
	if err != nil {
		return nil, err
	}

	all, configured := map[string]volume.Partial{}, j.desiredVolumes()
	for _, v := range f.Volumes {
		p := volume.Partial{Location: inventory.Location{Pool: host.Root()["pool"], Node: node}, Owner: j.owner(), Final: v.Name, Config: maps.Clone(v.Config)}
		at := slices.IndexFunc(configured, func(w desiredVolume) bool { return w.matches(v.Identity) })
		if at >= 0 {
			w := configured[at]
			p.Pool = cmp.Or(w.pool, p.Pool)
			if w.Size != "" {
				p.Config["size"] = w.Size
			}
			if w.Common == nil && app.VolumeGeneration(v.Name) < 0 { // the backup may come from another resource type, which names its volumes differently
				p.Final = w.name
			}
		}
		if live := findCounterpart(j.live.Volumes, v); live != nil {
			p.Pool = live.Pool
		}
		all[v.Folder] = p
	}
	return all, nil
}

// chooseNode returns the node for restored volumes, or "" on a standalone server. This also places replicas that are not pinned to a node, because a
// replica runs where its volumes are.
func (j *Job) chooseNode(ctx context.Context) (string, error) {
	nodes, err := fleet.Read(ctx, j.Engine.Incus)
	if err != nil || nodes.Mode != fleet.Cluster {
		return "", err
	}

	// Collect the choices in order of preference. The first one that is not empty wins.
	want := j.Wants[0]
	choices := slices.Concat(j.live.Nodes(), []string{want.Node}, want.Nodes)
	if replicas := want.ReplicaList(); j.source != nil && len(replicas) > 0 {
		choices = slices.Insert(choices, 0, replicas[0].Node)
	}

	var eligible []string
	for _, node := range nodes.Nodes {
		if node.Online() && (want.Group == "" || slices.Contains(node.Groups, want.Group)) {
			eligible = append(eligible, node.Name)
		}
	}
	choices = slices.Concat(choices, slices.DeleteFunc(slices.Clone(eligible), func(name string) bool { return slices.Contains(want.Drained, name) }), eligible)
	return cmp.Or(choices...), nil
}
