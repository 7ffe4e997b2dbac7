package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// This file has what a plan checks and says when services go to other nodes.

// planRelocation completes w.Deployment on a cluster.
func (w *Work) planRelocation(ctx context.Context) error {
	d := &w.Deployment
	d.OnCluster = true
	d.Abandons, d.Retires = recordsOf(w.abandons), recordsOf(w.retires)
	d.Partial = len(w.abandons)+len(w.reserved) > 0
	for _, n := range w.cluster.Nodes {
		hasInstances := slices.ContainsFunc(w.now.Sorted(), func(s *Service) bool { return slices.Contains(s.Nodes(), n.Name) })
		if w.addressed && (hasInstances || len(w.placed.ServicesOn(n.Name)) > 0) {
			d.Fenced = append(d.Fenced, n.Name)
		}
	}
	for n := range d.Services {
		w.checkServerPaths(&d.Services[n])
	}
	if !w.Stops() && w.prior != nil {
		return nil
	}
	if err := w.warnOfClients(ctx); err != nil || w.strategy == Rolling || w.strategy == Replace {
		return err
	}
	return w.planMove(ctx)
}

// Nodes returns the nodes of the active instances of a service; none on a standalone server.
func (s *Service) Nodes() (nodes []string) {
	for _, replica := range s.Seen.Replicas {
		if replica.Active != nil && len(s.Seen.Nodes) > 0 {
			nodes = append(nodes, replica.Active.Node)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(nodes)))
}

// planMove has the volumes copied to the node of the data, if any is elsewhere.
func (w *Work) planMove(ctx context.Context) error {
	store, to := w.engine.Volumes(w.Deployment.Pools), w.placed.Data
	all, err := store.OfStack(ctx, w.Input.Name, each(w.Services, func(s *ServiceChange) string { return s.Want.App.Name }))
	if err != nil {
		return err
	}
	project, err := inventory.ReadProject(ctx, w.engine.Incus, inventory.NoStates)
	if err != nil {
		return err
	}
	leaving := deploy.Leaving(all, to)
	sizes, names := map[string]uint64{}, []string{}
	for _, v := range leaving {
		if w.cluster.IsOffline(v.Node) {
			return refuse("volume %s is on node %s, which is offline. %s", v.Name, v.Node, removalAdvice(v.Node))
		}
		if users := w.otherUsers(project, v); len(users) > 0 {
			return refuse("volume %s can't leave node %s, because it is also mounted by %s. Remove that mount first, or keep the stack on its node",
				v.Name, v.Node, inventory.Joined(users))
		}
		used := store.Usage(ctx, v.Place, v.Name)
		sizes[v.Pool] += uint64(max(used, 0))
		names = append(names, v.Name)
		if used >= 0 {
			names[len(names)-1] += " (" + humanize.IBytes(uint64(used)) + ")"
		}
	}
	for pool, size := range sizes {
		if free, err := w.engine.Incus.UseTarget(to).GetStoragePoolFreeSpace(ctx, pool); err == nil && free < size {
			return refuse("its volumes need %s in pool %s on node %s, which has %s free. Free some space, or choose another node",
				humanize.IBytes(size), pool, to, humanize.IBytes(free))
		}
	}
	if len(leaving) > 0 {
		w.Deployment.MovesTo = to
		w.Warn("Data moves", "the volumes %s go from node %s to %s, with their restore points. They are copied while the stack runs, and what has "+
			"changed meanwhile after its stop. The originals are deleted once it is healthy there. Until then, a failure returns it to them.",
			strings.Join(names, ", "), leaving[0].Node, to)
	}
	return nil
}

// otherUsers returns the instances that mount a volume of the stack, and would not move with it.
func (w *Work) otherUsers(project inventory.Project, v volume.Stored) (names []string) {
	for _, raw := range project.Instances {
		ours := app.OwnerOf(raw.Config) == w.Input.Name || temporary.IsInstanceOf(w.Input.Name, raw.Name) || raw.Config[app.KeyAgent] != ""
		if !ours && v.IsMountedBy(raw) {
			names = append(names, raw.Name)
		}
	}
	return names
}

// checkServerPaths keeps a service that changes its node from getting a new, empty folder there.
func (w *Work) checkServerPaths(want *plan.Request) {
	former := w.formerNodes(want.App.Name)
	if len(former) == 0 || want.Replicas.PerNode {
		return
	}
	from, service := former[0], want.App.Config[app.KeyService]
	for _, to := range w.placed.NodesOf(service) {
		if slices.Contains(former, to) || len(ofServer(want.App.Devices)) == 0 {
			continue
		}
		w.Warn("Folders and devices don't move", "service %s gets what node %s has as %s. Put them there before the apply.",
			service, to, strings.Join(ofServer(want.App.Devices), ", "))
		for _, device := range want.App.Devices {
			path, isData := app.ServerData(device)
			if !isData || (w.LostData && w.RestoresBackup && w.Backup.FolderOf(path) != "") {
				continue
			}
			folder := deploy.Folder{Path: path, Node: to, From: from, Refusal: refuse("service %s uses %s of node %s, but on node %s that is missing or "+
				"empty. Copy or mount it there. To start without its files, put any file into it", service, path, from, to)}
			if w.cluster.IsOffline(from) {
				folder.From = ""
			}
			w.Deployment.Folders = append(w.Deployment.Folders, folder)
		}
	}
}

// formerNodes returns where the App of a service has run. An interrupted apply may have abandoned all its instances.
func (w *Work) formerNodes(name string) []string {
	nodes := cmp.Or(w.formerServices[name], &Service{}).Nodes()
	for _, found := range w.cluster.Copies {
		if len(nodes) == 0 && slices.ContainsFunc(found.Instances, func(instance string) bool { return mayBelongTo(name, instance) }) {
			nodes = []string{found.Node}
		}
	}
	return nodes
}

// mayBelongTo judges by the name of an instance, which is all that an offline node tells.
func mayBelongTo(app, instance string) bool { return strings.HasPrefix(instance+"-", app+"-") }

// warnOfClients names the Apps and stacks that use a service and would no longer reach it. Without the overlay, a bridge ends at its node.
func (w *Work) warnOfClients(ctx context.Context) error {
	if w.spans || w.Network.Uplink != "" {
		return nil
	}
	project, err := inventory.ReadProject(ctx, w.engine.Incus, inventory.NoStates)
	if err != nil {
		return err
	}
	peers, err := w.Network.Peers(ctx, w.engine.Incus, w.Deployment.Layout)
	if err != nil {
		return err
	}
	var clients []string
	for _, raw := range project.Instances {
		uses := slices.ContainsFunc(w.Services, func(s *ServiceChange) bool {
			return slices.Contains(slices.Collect(maps.Values(app.Uses(raw.Config))), s.Want.App.Name)
		})
		switch owner := app.OwnerOf(raw.Config); {
		case raw.Location == w.Node || owner == w.Input.Name:
		case slices.Contains(peers, owner):
			clients = append(clients, fmt.Sprintf("stack %s on %s", owner, raw.Location))
		case uses:
			clients = append(clients, fmt.Sprintf("App %s on %s", raw.Config[app.KeyApp], raw.Location))
		}
	}
	if len(clients) > 0 {
		w.Warn("Clients can't follow", "a stack with the argument node is reached only from that node, here %s. That leaves out %s. Move them there too. "+
			"Or choose the node with a constraint in the Compose file, and remove the argument: all nodes then reach the stack.",
			w.Node, inventory.Joined(slices.Compact(slices.Sorted(slices.Values(clients)))))
	}
	return nil
}
