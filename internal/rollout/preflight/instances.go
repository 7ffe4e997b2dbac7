package preflight

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// CheckInstances returns the problems of the instances that the plan creates: features that the server lacks, files that would be
// hidden, and what would be lost with the instances that they replace.
func CheckInstances(ctx context.Context, c PlannedChange, img image.Image) []inventory.Problem {
	if !c.Plan.Has(plan.Create, plan.Replace) {
		return c.removedCheck()
	}
	server := c.Site.Server
	if img.Container && !c.Site.RunsContainerImages { // Check reports that
		return nil
	}
	var all []inventory.Problem
	for _, t := range c.Plan.Tasks {
		if !t.Creates() {
			continue
		}
		spec := c.Plan.Rendered[t.Replica.Key].Spec
		uses := usage{spec: spec, volumes: newVolumes(c.Want.App.Volumes, t), container: img.Container, login: img.Login}
		all = append(all, missingFeatures(server, uses)...)
		all = append(all, c.moduleNotices(spec.Config)...)
		all = append(all, lostOverrides(ctx, c.Incus, c.Seen.Replicas[t.Replica.Key], spec.Container)...)
		if img.Container {
			all = append(all, container.Problems(c.Site, spec, img.Config)...)
			all = append(all, container.BuildProblems(cmp.Or(img.Architecture, c.Site.Architecture()), spec.Container.Options)...)
		}
		if err := health.UnreadCheck(c.Kind, c.Want.App, img.Fingerprint, t.Current); err != nil && img.Unread() {
			all = append(all, inventory.Problem{Err: err})
		}
		all = append(all, mount.ImageWarnings(c.Kind.Type(), spec, c.Site.Profiles, img.Config)...)
		all = append(all, container.NestingWarnings(c.Site, c.Want.App, spec, img.Container)...)
		if hidden := mount.Predict(spec, c.Site.Profiles, img.Container); len(hidden) > 0 {
			all = append(all, inventory.Problem{Err: mount.Join(hidden)})
		}
	}
	return append(once(all), c.dataInMemory(ctx)...)
}

// removedCheck warns if instances that stay lose their health check.
func (c PlannedChange) removedCheck() (all []inventory.Problem) {
	if was := c.Want.Prior.Config; was != nil {
		for _, replica := range c.Seen.Replicas {
			all = append(all, health.RemovedCheck(c.Kind, was.App, c.Want.App, replica.Active)...)
		}
	}
	return once(all)
}

// newVolumes returns the volumes that the provider manages, and that the replica's current instance doesn't have.
func newVolumes(volumes []renderer.Volume, t plan.Task) []renderer.Volume {
	return slices.DeleteFunc(slices.Clone(volumes), func(v renderer.Volume) bool {
		return v.Existing != "" || (t.Current != nil && t.Current.Mounts[v.Name].Volume != "")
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
	return []inventory.Problem{{WarningTitle: "Manual changes", Err: err}}
}

// dataInMemory returns a problem for each instance that the plan replaces, and whose data would be lost by the stop.
func (c PlannedChange) dataInMemory(ctx context.Context) []inventory.Problem {
	var all []inventory.Problem
	for _, t := range c.Plan.Tasks {
		replica := c.Seen.Replicas[t.Replica.Key]
		if t.Action != plan.Replace || replica == nil || replica.Active == nil || !replica.Active.Running() || !replica.Active.IsContainerImage() {
			continue
		}
		old := replica.Active
		hidden, err := mount.FindWithRetries(ctx, c.Incus, c.Reader.Clock, old, nil)
		if err != nil {
			all = append(all, inventory.Problem{WarningTitle: mount.Unchecked, Err: fmt.Errorf("could not check that %s sees its volumes: %w", old.Name, err)})
		}
		if hidden = slices.DeleteFunc(hidden, func(h mount.Hidden) bool { return !h.InMemory }); len(hidden) > 0 {
			all = append(all, inventory.Problem{Err: fmt.Errorf("%[1]s would lose data when it stops. Back up the data while %[1]s runs. "+
				"Then run `incus stop %[1]s`, fix the cause, apply again, and restore the backup.\nCause: %[2]w", old.Name, mount.Join(hidden))})
		}
	}
	return all
}
