package preflight

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// CheckInstances runs the checks that depend on the image, for each instance that the plan creates. It finds features that the server lacks, files
// that a mount would hide, and settings or data that would be lost together with the old instance.
func CheckInstances(ctx context.Context, c PlannedChange, img image.Image) []inventory.Problem {
	if !c.Plan.Has(plan.Create, plan.Replace) {
		return c.removedHealthCheckWarnings()
	}

	server := c.Site.Server
	if img.IsOCI && !c.Site.RunsContainerImages { // the function Check already reports this problem
		return nil
	}

	var all []inventory.Problem
	for _, t := range c.Plan.Tasks {
		if !t.Creates() {
			continue
		}

		spec := c.Plan.Rendered[t.Replica.Key].Spec
		uses := featureUsage{spec: spec, newVolumes: newVolumes(c.Want.App.Volumes, t), isContainerImage: img.IsOCI, registryLogin: img.Login}
		all = append(all, missingFeatures(server, uses)...)
		all = append(all, c.kernelModuleWarnings(spec.Config)...)
		all = append(all, lostOverrideWarnings(ctx, c.Incus, c.Seen.Replicas[t.Replica.Key], spec.Container)...)
		if img.IsOCI {
			all = append(all, container.Problems(c.Site, spec, img.Config)...)
			all = append(all, container.BuildProblems(cmp.Or(img.Architecture, c.Site.Architecture()), spec.Container.Options)...)
		}
		// If the image's configuration couldn't be read from the registry, the new instance would silently lose a health check that comes from the image.
		if err := health.UnreadCheck(c.Kind, c.Want.App, img.Fingerprint, t.Current); err != nil && img.IsConfigUnread() {
			all = append(all, inventory.Problem{Err: err})
		}
		all = append(all, c.rootDiskProblems(ctx, c.refreshed(t), img.Config)...)
		all = append(all, container.NestingWarnings(c.Site, c.Want.App, spec, img.IsOCI)...)
		if hidden := mount.Predict(spec, c.Site.Profiles, img.IsOCI); len(hidden) > 0 {
			all = append(all, inventory.Problem{Err: mount.Join(hidden)})
		}
	}
	return append(deduplicate(all), c.dataInMemoryProblems(ctx)...)
}

// removedHealthCheckWarnings warns if the change removes the health check of instances that are not replaced.
func (c PlannedChange) removedHealthCheckWarnings() (all []inventory.Problem) {
	if previous := c.Want.Prior.Config; previous != nil {
		for _, replica := range c.Seen.Replicas {
			all = append(all, health.RemovedCheck(c.Kind, previous.App, c.Want.App, replica.Active)...)
		}
	}
	return deduplicate(all)
}

// newVolumes returns the volumes that the provider manages, and that the replica's current instance doesn't have.
func newVolumes(volumes []renderer.Volume, t plan.Task) []renderer.Volume {
	return slices.DeleteFunc(slices.Clone(volumes), func(v renderer.Volume) bool {
		return v.Existing != "" || (t.Current != nil && t.Current.Mounts[v.Name].Volume != "")
	})
}

// lostOverrideWarnings warns if an imported instance overrides the command, user or working directory of its image, and the configuration of its
// replacement (next) doesn't.
func lostOverrideWarnings(ctx context.Context, server Incus, replica *inventory.Replica, next renderer.Container) []inventory.Problem {
	if replica == nil || replica.Active == nil || !replica.Active.IsContainerImage() || !replica.Active.IsImported() {
		return nil
	}

	old := replica.Active
	defaults, _ := server.GetImageContainerConfig(ctx, old.Tags.Image) // if the image is gone, each value may be an override
	current, _ := renderer.ContainerOf(old.Config, defaults)           // fails only for an invalid command, which Incus couldn't start
	filledIn := next.Or(current)                                       // next, with its empty arguments taken from current
	lost := next.Differences(filledIn)                                 // so these are the arguments that current sets and next leaves empty
	if len(lost) == 0 {
		return nil
	}

	err := fmt.Errorf("the configuration doesn't set %s, so the new instance gets the defaults of its image. "+
		"To keep the values of the imported instance, copy them from the oci.* keys in `incus config show %s`", strings.Join(lost, ", "), old.Name)
	return []inventory.Problem{{WarningTitle: "Manual changes", Err: err}}
}

// dataInMemoryProblems returns a problem for each instance that would lose data when the rollout stops it. That happens if an in-memory file system
// is mounted over one of its volumes, so that the software has been writing to memory instead of to the volume.
func (c PlannedChange) dataInMemoryProblems(ctx context.Context) []inventory.Problem {
	var all []inventory.Problem
	for _, t := range c.Plan.Tasks {
		replica := c.Seen.Replicas[t.Replica.Key]
		if t.Action != plan.Replace || replica == nil {
			continue
		}
		old := replica.Active
		if old == nil || !old.Running() || !old.IsContainerImage() {
			continue
		}

		var noFiles []renderer.File // look only for hidden volumes
		hidden, err := mount.FindWithRetries(ctx, c.Incus, c.Reader.Clock, old, noFiles)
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
