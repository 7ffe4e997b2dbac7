package etcd

import (
	"cmp"
	"context"
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Order implements renderer.Clustered. Interrupted replacements come first, since etcd allows only one learner at a
// time. Dead members follow, then the others, and the leader comes last. If no voter responds, the order doesn't matter,
// because Preflight then refuses every step.
func (Renderer) Order(ctx context.Context, c renderer.Cluster, keys []string) ([]string, error) {
	s, err := connect(c.App, c.Prober, c.Machine, c.Peers)
	if err != nil {
		return nil, err
	}
	defer s.close()
	var v view
	if !c.Forming {
		if v, err = s.view(ctx); err != nil {
			v = view{}
		}
	}
	return v.order(c.Peers, keys), nil
}

func (v view) order(peers []renderer.Peer, keys []string) []string {
	rank := map[string]int{}
	for _, key := range keys {
		rank[key] = v.rank(peers, key)
	}
	sorted := slices.Clone(keys)
	slices.SortStableFunc(sorted, func(a, b string) int {
		return cmp.Or(cmp.Compare(rank[a], rank[b]), app.CompareKeys(a, b))
	})
	return sorted
}

func (v view) rank(peers []renderer.Peer, key string) int {
	const (
		interrupted = iota
		dead
		follower
		leader
	)
	worst := dead
	for _, p := range peers {
		if p.Replica != key {
			continue
		}
		if !p.Active {
			return interrupted
		}
		switch m := v.find(p.Instance); {
		case m == nil || v.unhealthy(*m) != "":
		case m.id == v.leader:
			worst = leader
		default:
			worst = follower
		}
	}
	return worst
}

// ReplicatedFolders implements renderer.Clustered.
func (Renderer) ReplicatedFolders(renderer.App) []string {
	return []string{DataPath, path.Join(DataPath, "data")}
}
