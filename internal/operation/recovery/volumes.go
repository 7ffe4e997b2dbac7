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
//
// A "cluster" here is an App whose instances (members) replicate their data, such as PostgreSQL. Only fleet.Cluster means an Incus cluster.

// desiredVolume is a volume that the configuration declares and the provider manages.
type desiredVolume struct {
	renderer.Volume
	name, app, replica string // name is the volume's name in Incus
	pool               string // empty for the pool of the root disk
	isOfCluster        bool   // the App is a cluster, such as PostgreSQL, in which every member's volume has all data
}

// matches reports whether v identifies this volume. For a cluster, the volume of any replica matches.
func (desired desiredVolume) matches(v volume.Identity) bool {
	if desired.isOfCluster {
		return v.Is(desired.app, v.Config[app.KeyReplica], desired.Volume)
	}
	return v.Is(desired.app, desired.replica, desired.Volume)
}

// key returns the volume's name in the configuration, which is also the value of its tag app.KeyVolume.
func (desired desiredVolume) key() string {
	if desired.Common != nil { // the volume belongs to a stack, rather than to one App
		return desired.Common.Key
	}
	return desired.Name
}

// desiredVolumes returns the managed volumes of all replicas in the group, without duplicates. For a cluster, only the first replica counts.
func (j *Job) desiredVolumes() (all []desiredVolume) {
	isCluster := j.clusterSource != nil
	for _, want := range j.Wants {
		replicas := want.ReplicaList()
		if isCluster {
			replicas = replicas[:min(len(replicas), 1)]
		}
		for _, replica := range replicas {
			for _, v := range want.App.Volumes {
				desired := desiredVolume{
					Volume: v, name: want.VolumeName(replica.Key, v), app: want.App.Name, replica: replica.Key, pool: v.Pool, isOfCluster: isCluster,
				}
				if v.Common != nil {
					desired.pool = v.Common.Pool
				}
				isManaged := v.Existing == ""
				if isManaged && !slices.ContainsFunc(all, func(other desiredVolume) bool { return other.name == desired.name }) {
					all = append(all, desired)
				}
			}
		}
	}
	return all
}

// hasMatch reports whether one of the desired volumes matches a volume of a backup.
func hasMatch(all []desiredVolume, v backup.Volume) bool {
	return slices.ContainsFunc(all, func(desired desiredVolume) bool { return desired.matches(v.Identity) })
}

// planVolumes describes the Incus volume to create for each volume of a backup, keyed by the volume's folder in the backup. The new volume goes into the
// pool of the existing volume if there is one, and otherwise where the rollout will look for it.
func (j *Job) planVolumes(ctx context.Context, opened *openedBackup) (map[string]volume.Partial, error) {
	host, err := j.Engine.ToolboxHostFor(ctx, j.Wants) // only needed for the pool of the root disk, which is the default pool for volumes
	if err != nil {
		return nil, err
	}
	node, err := j.chooseNode(ctx)
	if err != nil {
		return nil, err
	}

	all, configured := map[string]volume.Partial{}, j.desiredVolumes()
	for _, v := range opened.Volumes {
		p := volume.Partial{
			Location: inventory.Location{Pool: host.Root()["pool"], Node: node}, Owner: j.owner(), FinalName: v.Name, Config: maps.Clone(v.Config),
		}
		at := slices.IndexFunc(configured, func(desired desiredVolume) bool { return desired.matches(v.Identity) })
		if at >= 0 {
			desired := configured[at]
			p.Pool = cmp.Or(desired.pool, p.Pool)
			if desired.Size != "" {
				p.Config["size"] = desired.Size
			}
			// Use the configured name, because the backup may come from another resource type, which names its volumes differently. Two kinds keep the
			// name that they have in the backup: a stack's volumes (Common), and a cluster member's, whose names end in a generation number.
			if desired.Common == nil && app.VolumeGeneration(v.Name) < 0 {
				p.FinalName = desired.name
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

	// Collect the choices in order of preference: the nodes that the group uses now, the configured nodes, online nodes that are not being drained, and
	// then any online node. The first one that is not empty wins.
	want := j.Wants[0]
	choices := slices.Concat(j.live.Nodes(), []string{want.Node}, want.Nodes)
	if replicas := want.ReplicaList(); j.clusterSource != nil && len(replicas) > 0 { // the backup of a cluster goes to its first replica
		choices = slices.Insert(choices, 0, replicas[0].Node)
	}

	var eligible []string
	for _, node := range nodes.Nodes {
		if node.Online() && (want.Group == "" || slices.Contains(node.Groups, want.Group)) { // want.Group is a group of Incus nodes
			eligible = append(eligible, node.Name)
		}
	}
	undrained := slices.DeleteFunc(slices.Clone(eligible), func(name string) bool { return slices.Contains(want.Drained, name) })
	choices = slices.Concat(choices, undrained, eligible)
	return cmp.Or(choices...), nil
}
