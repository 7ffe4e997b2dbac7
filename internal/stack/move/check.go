package move

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file checks at plan time whether the volumes can move, and produces the plan's warning about the move.

// Check returns a warning that describes the move of the stack's volumes to node to, or nil if they are all there already. It returns inventory.ErrRefused
// if they can't move. offline lists the nodes that are offline. It changes nothing.
func (m Move) Check(ctx context.Context, e *rollout.Engine, to string, offline []string) (*app.Warning, error) {
	store := e.Volumes(m.Pools)
	all, err := store.OfStack(ctx, m.Stack, m.Apps)
	if err != nil {
		return nil, err
	}
	leaving := leavingFor(to, all)
	if len(leaving) == 0 {
		return nil, nil
	}

	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}

	var names []string
	sizes := map[string]uint64{} // by pool
	for _, v := range leaving {
		if why := m.obstacle(v, project.Instances, offline); why != "" {
			return nil, fmt.Errorf("%w: %s", inventory.ErrRefused, why)
		}

		name := v.Name
		if used := store.Usage(ctx, v.Location, v.Name); used >= 0 { // negative if unknown
			sizes[v.Pool] += uint64(used)
			name += " (" + humanize.IBytes(uint64(used)) + ")"
		}
		names = append(names, name)
	}

	if err := checkFreeSpace(ctx, e, to, sizes); err != nil {
		return nil, err
	}
	return new(app.Warningf("Data moves", "the volumes %s go from node %s to %s, with their restore points. They are copied "+
		"while the stack runs, and what has changed meanwhile after its stop. The originals are deleted once it is healthy there. "+
		"Until then, a failure returns it to them.", strings.Join(names, ", "), leaving[0].Node, to)), nil
}

// obstacle returns the reason why a volume can't leave its node, or "" if it can.
func (m Move) obstacle(v volume.Stored, instances []incus.Instance, offline []string) string {
	if slices.Contains(offline, v.Node) {
		return fmt.Sprintf("volume %s is on node %s, which is offline. %s", v.Name, v.Node, RemovalAdvice(v.Node))
	}

	var others []string
	for _, raw := range instances {
		if v.IsMountedBy(raw) && !m.mayLoseVolumes(raw) {
			others = append(others, raw.Name)
		}
	}
	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf("volume %s can't leave node %s, because it is also mounted by %s. Remove that mount first, or keep the stack on its node",
		v.Name, v.Node, inventory.Joined(others))
}

// mayLoseVolumes reports whether a volume may move even though this instance mounts it. That is the case if the instance moves with the stack, or mounts
// the volume only temporarily, as the provider's temporary containers and agents do.
func (m Move) mayLoseVolumes(raw incus.Instance) bool {
	return app.StackOf(raw.Config) == m.Stack || temporary.IsInstanceOf(m.Stack, raw.Name) || raw.Config[app.KeyAgent] != "" ||
		app.OneOffOf(raw.Config).Stack == m.Stack
}

// checkFreeSpace returns an error if a pool on the node is known to be too small. sizes holds the required bytes, keyed by pool.
func checkFreeSpace(ctx context.Context, e *rollout.Engine, node string, sizes map[string]uint64) error {
	for pool, size := range sizes {
		free, err := e.Incus.UseTarget(node).GetStoragePoolFreeSpace(ctx, pool)
		if err == nil && free < size {
			return fmt.Errorf("%w: its volumes need %s in pool %s on node %s, which has %s free. Free some space, or choose another node",
				inventory.ErrRefused, humanize.IBytes(size), pool, node, humanize.IBytes(free))
		}
	}
	return nil
}

// RemovalAdvice tells the user what to do about an offline node that holds volumes of a stack.
func RemovalAdvice(node string) string {
	return fmt.Sprintf("Bring it back. If it is lost for good, run `incus cluster remove --force %s`, which gives up its volumes. "+
		"Then apply with another node, and with backup.restore = \"latest\"", node)
}
