package rollout

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// newInstanceProblems returns the problems of the instances that the plan creates: features that the server lacks, files that would be
// hidden, and what would be lost with the instances that they replace.
func (r *run) newInstanceProblems(ctx context.Context, img image.Image) ([]inventory.Problem, error) {
	if !r.plan.Has(plan.Create, plan.Replace) {
		return nil, nil
	}
	server, err := r.Incus.GetServer(ctx)
	if err != nil || img.Container && !server.HasExtension("instance_oci") { // image.Unsupported reports that
		return nil, err
	}
	var all []inventory.Problem
	for _, t := range r.plan.Tasks {
		if t.Action != plan.Create && t.Action != plan.Replace {
			continue
		}
		spec := r.plan.Rendered[t.Replica.Key].Spec
		uses := usage{spec: spec, volumes: newVolumes(r.want.App.Volumes, t), container: img.Container, login: img.Login}
		all = append(all, missingFeatures(server, uses)...)
		all = append(all, lostOverrides(ctx, r.Incus, r.seen.Replicas[t.Replica.Key], spec.Container)...)
		if hidden := mount.Predict(spec, r.profiles, img.Container); len(hidden) > 0 {
			all = append(all, inventory.Problem{Err: joinHidden(hidden)})
		}
	}
	said := map[string]bool{} // most replicas have the same problems
	all = slices.DeleteFunc(all, func(p inventory.Problem) bool {
		repeated := said[p.Err.Error()]
		said[p.Err.Error()] = true
		return repeated
	})
	return append(all, r.dataInMemory(ctx, r.plan, r.seen)...), nil
}

// newVolumes returns the volumes that the provider manages, and that the replica's current instance doesn't have.
func newVolumes(volumes []renderer.Volume, t plan.Task) []renderer.Volume {
	return slices.DeleteFunc(slices.Clone(volumes), func(v renderer.Volume) bool {
		return v.Existing != "" || t.Current != nil && t.Current.Mounts[v.Name].Volume != ""
	})
}

// lostOverrides warns if an imported instance has a command, user or working directory that its replacement doesn't get.
func lostOverrides(ctx context.Context, server Incus, replica *inventory.Replica, next renderer.Container) []inventory.Problem {
	if replica == nil || replica.Active == nil || !replica.Active.IsContainerImage() || replica.Active.Config[app.KeyRun] != "" {
		return nil
	}
	old := replica.Active
	defaults, _ := server.GetImageContainerConfig(ctx, old.Tags.Image) // if the image is gone, each value may be an override
	has, _ := renderer.ContainerOf(old.Config, defaults)               // Incus can't start an instance with an invalid command
	lost := next.Differences(next.Or(has))
	if len(lost) == 0 {
		return nil
	}
	err := fmt.Errorf("the configuration doesn't set %s, so the new instance gets the defaults of its image. "+
		"To keep the values of the imported instance, copy them from the oci.* keys in `incus config show %s`", strings.Join(lost, ", "), old.Name)
	return []inventory.Problem{{Notice: "Manual changes", Err: err}}
}
