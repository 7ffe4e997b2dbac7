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

// wanted is a managed volume of the configuration.
type wanted struct {
	renderer.Volume
	name, app, replica string
	pool               string // empty for the default
	ofCluster          bool   // the volume of any member has the data
}

func (w wanted) is(v volume.Identity) bool {
	if w.ofCluster {
		return v.Is(w.app, v.Config[app.KeyReplica], w.Volume)
	}
	return v.Is(w.app, w.replica, w.Volume)
}

// key returns the app.KeyVolume of its volume.
func (w wanted) key() string {
	if w.Common != nil {
		return w.Common.Key
	}
	return w.Name
}

func (j *Job) wanted() (all []wanted) {
	isCluster := j.source != nil
	for _, want := range j.Wants {
		replicas := want.ReplicaList()
		if isCluster {
			replicas = replicas[:min(len(replicas), 1)]
		}
		for _, replica := range replicas {
			for _, v := range want.App.Volumes {
				w := wanted{v, want.VolumeName(replica.Key, v), want.App.Name, replica.Key, v.Pool, isCluster}
				if v.Common != nil {
					w.pool = v.Common.Pool
				}
				if v.Existing == "" && !slices.ContainsFunc(all, func(other wanted) bool { return other.name == w.name }) {
					all = append(all, w)
				}
			}
		}
	}
	return all
}

func isWanted(all []wanted, v backup.Volume) bool {
	return slices.ContainsFunc(all, func(w wanted) bool { return w.is(v.Identity) })
}

// place returns a new volume for each folder of a backup. It is where the live one is, or else where the engine will look.
func (j *Job) place(ctx context.Context, f *found) (map[string]volume.Partial, error) {
	like, err := j.Engine.HostLike(ctx, j.Wants)
	if err != nil {
		return nil, err
	}
	node, err := j.node(ctx)
	if err != nil {
		return nil, err
	}
	all, configured := map[string]volume.Partial{}, j.wanted()
	for _, v := range f.Volumes {
		p := volume.Partial{Location: inventory.Location{Pool: like.Root()["pool"], Node: node}, Owner: j.owner(), Final: v.Name, Config: maps.Clone(v.Config)}
		at := slices.IndexFunc(configured, func(w wanted) bool { return w.is(v.Identity) })
		if at >= 0 {
			w := configured[at]
			p.Pool = cmp.Or(w.pool, p.Pool)
			if w.Size != "" {
				p.Config["size"] = w.Size
			}
			if w.Common == nil && app.VolumeGeneration(v.Name) < 0 { // it may have been that of another type of resource
				p.Final = w.name
			}
		}
		if live := counterpart(j.live.Volumes, v); live != nil {
			p.Pool = live.Pool
		}
		all[v.Folder] = p
	}
	return all, nil
}

// node returns the node for new volumes; empty on a standalone server. A replica without a node follows its volumes.
func (j *Job) node(ctx context.Context) (string, error) {
	nodes, err := fleet.Read(ctx, j.Engine.Incus)
	if err != nil || nodes.Mode != fleet.Cluster {
		return "", err
	}
	want := j.Wants[0]
	choices := slices.Concat(j.live.Nodes(), []string{want.Node}, want.Nodes)
	if replicas := want.ReplicaList(); j.source != nil && len(replicas) > 0 {
		choices = slices.Insert(choices, 0, replicas[0].Node)
	}
	var open []string
	for _, node := range nodes.Nodes {
		if node.Online() && (want.Group == "" || slices.Contains(node.Groups, want.Group)) {
			open = append(open, node.Name)
		}
	}
	choices = slices.Concat(choices, slices.DeleteFunc(slices.Clone(open), func(name string) bool { return slices.Contains(want.Drained, name) }), open)
	return cmp.Or(choices...), nil
}
