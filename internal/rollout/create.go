package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
)

// prepareVolumes creates the volumes that the new instance needs. If they are moving to another pool or node, it first deletes any
// leftover copies at the destination.
func (r *run) prepareVolumes(ctx context.Context, rep *replica) error {
	rep.stage = max(rep.stage, attempted)
	exclusive := r.plan.Class == app.ExclusiveHolder
	if exclusive && rep.Action == plan.Replace {
		rep.volumes.FindMoves(rep.Current)
		if err := r.finishMove(ctx, rep); err != nil {
			return fmt.Errorf("could not finish moving its volumes to another pool or node after an interrupted apply: %w", err)
		}
		if err := rep.volumes.ClearCopies(ctx, rep.Current); err != nil {
			return err
		}
	}
	if r.image.Container {
		rep.volumes.Owner, rep.volumes.Open = rep.want.Spec.Container.User, true
	}
	if err := rep.volumes.Provide(ctx); err != nil {
		return err
	}
	if exclusive && rep.Action == plan.Create && rep.Candidate == nil {
		return rep.volumes.SnapshotFound(ctx)
	}
	return nil
}

// create creates the new instance as a candidate and pushes its files. If an earlier run left a candidate, create uses that instead.
func (r *run) create(ctx context.Context, rep *replica) error {
	rep.deadline = r.Clock.Now().Add(r.want.Rollout.HealthyDeadline)
	if c := rep.Candidate; c != nil {
		rep.next.Seen, rep.node, rep.volumes.Found = c, c.Node, c.Config[app.KeyFound]
		rep.stage, rep.next.Started = started, true
		// Adopt the candidate by tagging it with our run ID. If the run that created it is still active, it sees the new ID and stops.
		return r.instances.Tag(ctx, rep.next.Name, rep.want.Spec.InPlace.Description, map[string]string{app.KeyRun: r.id})
	}
	binding, inPlace := rep.want.Spec.InPlace.Binding, rep.want.Spec.InPlace.Files
	if binding != "" {
		var err error
		if inPlace, rep.upstreams, err = r.announcer.Upstreams.Files(ctx, r.kind, rep.next.App, rep.Replica.Key); err != nil {
			return err
		}
		for _, name := range traffic.NamesWithout(rep.upstreams) {
			r.warn(traffic.NoReplicas, "upstream %s (App %q) has no running replica with an address.", name, rep.upstreams[name].App)
		}
	}
	files := slices.Concat(rep.want.Spec.Files, inPlace)
	issuer, issues := r.kind.(renderer.Issuer)
	post := r.post(rep)
	fills := r.image.Container && rep.volumes.Unused()
	// Create and start the instance in one request if nothing has to be done in between.
	post.Start = r.site.StartsOnCreate && len(files) == 0 && !issues && !fills && rep.node != "" && r.plan.Strategy != plan.Recreate
	node := ""
	if r.site.Mode == fleet.Cluster {
		node = rep.node
	}
	var err error
	rep.creation, err = createInstance(ctx, r.instances, node, post, rep)
	if errors.Is(err, incus.ErrNotFound) && r.image.Downloaded() {
		// Another App's rollout may have deleted the image as unused. Download it again.
		if again, failed := r.Incus.EnsureImage(ctx, r.image.Source, r.instanceType()); failed == nil && again == r.image.Fingerprint {
			rep.creation, err = createInstance(ctx, r.instances, node, post, rep)
		}
	}
	rep.foreign = rep.creation.Foreign
	if err != nil {
		return err
	}
	rep.stage = created
	if rep.creation.Started {
		rep.stage, rep.next.Started = started, true
		return nil
	}
	if fills {
		if err := rep.volumes.Fill(ctx, rep.next.Name); err != nil {
			return err
		}
	}
	if issues {
		issued, err := issuer.Issue(rep.next.App, r.identity(rep), r.Clock.Now())
		if err != nil {
			return fmt.Errorf("could not generate its files: %w", err)
		}
		files = append(files, issued...)
	}
	if err := r.giveSecretsToUser(ctx, rep.next.Name, files); err != nil {
		return err
	}
	rep.files = renderer.OnRootDisk(files)
	if r.pushesAfterRename(rep) {
		return nil
	}
	return r.pushFiles(ctx, rep)
}

// pushesAfterRename reports whether to delay pushing files until the new instance has its final name. In Incus 7.0, a rename after
// a file transfer waits up to 15 s for the file server to exit, which would add to the downtime.
func (r *run) pushesAfterRename(rep *replica) bool {
	down := r.plan.Strategy == plan.Recreate || r.plan.Strategy == plan.MajorUpgrade
	return down && rep.Action == plan.Replace && rep.Candidate == nil && rep.next.Name != rep.Instance
}

func (r *run) pushFiles(ctx context.Context, rep *replica) error {
	for _, file := range rep.files {
		if err := r.instances.PushFile(ctx, rep.next.Name, file); err != nil {
			return fmt.Errorf("could not push %s: %w", file.Path, err)
		}
	}
	binding := rep.want.Spec.InPlace.Binding
	if binding == "" {
		return nil
	}
	return r.announcer.Upstreams.Recheck(ctx, rep.next.Name, rep.upstreams, &traffic.Wanted{App: rep.next.App, Binding: binding})
}

// post returns the request that creates the new instance.
func (r *run) post(rep *replica) incus.InstancesPost {
	spec := rep.want.Spec
	config, was := map[string]string{}, map[string]string{}
	if rep.Current != nil {
		was = rep.Current.Config
		r.copyUserKeys(rep, rep.Current.Config, config)
	}
	config = inventory.Patched(config, r.site.Boot.Keys(spec, was))
	maps.Copy(config, spec.Config)
	maps.Copy(config, spec.InPlace.Config)
	maps.Copy(config, plan.IdentityConfig(r.kind, r.identity(rep)))
	tags := app.Tags{
		App: r.want.App.Name, Type: r.want.App.Type, Replica: rep.Replica.Key, Generation: rep.Generation,
		Image: r.image.Fingerprint, Version: r.image.Version, Spec: rep.want.Cold, InPlace: rep.want.InPlace, Phase: app.Candidate, Term: r.term,
	}
	maps.Copy(config, tags.Config())
	maps.Copy(config, rep.phaseConfig(app.Candidate, r.site.Boot))
	config[app.KeyRun] = r.id
	maps.Copy(config, r.image.Tags())
	if rep.volumes.Found != "" {
		config[app.KeyFound] = rep.volumes.Found
	}
	if r.want.Prior.New && rep == r.replicas[0] {
		config[app.KeyCreating] = "true"
	}
	if r.plan.Class == app.ExclusiveHolder && rep.Action == plan.Replace && rep.stopped.IsZero() {
		config[inventory.BootKey] = inventory.NoBoot // no autostart while the old instance uses the volumes; suspendOld undoes this
	}
	if rep.Action == plan.Replace && r.plan.Class.Atomic() && !r.plan.StableNames {
		config[inventory.BootKey] = inventory.NoBoot // after a reboot, the old instance serves; promote undoes this
	}
	maps.Copy(config, traffic.UpstreamTags(spec.InPlace.Binding, rep.upstreams))
	all := devices(rep)
	if r.image.Container {
		r.prepareContainer(spec, config, all)
	}
	if r.want.Arguments != "" {
		config[app.KeyArguments] = r.want.Arguments
	}
	return incus.InstancesPost{
		Name: rep.next.Name, Type: r.instanceType(),
		Source: incus.InstanceSource{Type: "image", Fingerprint: r.image.Fingerprint},
		InstancePut: incus.InstancePut{
			Config: config, Devices: all, Profiles: spec.Profiles, Description: spec.InPlace.Description,
		},
	}
}

func (r *run) instanceType() string {
	if r.want.App.VM {
		return "virtual-machine"
	}
	return "container"
}

// devices returns the devices in a replica's spec, with the pool and source of each volume filled in.
func devices(rep *replica) map[string]map[string]string {
	all := map[string]map[string]string{}
	for name, device := range rep.want.Spec.Devices {
		all[name] = maps.Clone(device)
	}
	for _, v := range rep.volumes.All() {
		if device := all[v.Want.Name]; device != nil {
			device["pool"], device["source"] = v.Pool, v.Name
		}
	}
	return all
}

// copyUserKeys copies user.* keys that were added to an instance outside Terraform.
func (r *run) copyUserKeys(rep *replica, from, to map[string]string) {
	own := r.plan.Rendered[rep.Replica.Key].Previous.Config()
	for key, value := range from {
		if _, ours := own[key]; !ours && strings.HasPrefix(key, "user.") && !app.OurKey(key) {
			to[key] = value
		}
	}
}

func (r *run) start(ctx context.Context, rep *replica) error {
	if rep.stage >= started {
		return nil
	}
	if err := rep.volumes.WriteFiles(ctx, rep.want.Spec.AllFiles()); err != nil {
		return err
	}
	err := retry.WhileBusy(ctx, r.Clock, rep.deadline, func() error { return r.instances.Start(ctx, rep.next.Name) })
	if err == nil {
		rep.stage, rep.next.Started = started, true
	}
	return err
}

// getHealthy waits until the new instance has passed its health gate.
func (r *run) getHealthy(ctx context.Context, rep *replica) error {
	if rep.stage >= healthy {
		return nil
	}
	if err := r.Clock.Sleep(ctx, retry.FirstCheckPause); err != nil {
		return explainCancel(err)
	}
	rep.next.NeedsAgent = rep.Current != nil && (rep.Current.Agent || !rep.Current.Running) // unless the old instance shows that it has none
	since, err := r.waitHealthy(ctx, &rep.next, r.want.Rollout.MinHealthyTime, r.want.Rollout.HealthyDeadline, rep.deadline)
	if err := r.checkMounts(ctx, rep, err); err != nil {
		return err
	}
	if rep.next.Agentless {
		r.warn("Boot not confirmed", "virtual machine %s is running, but no Incus agent responded, so the provider can't check whether its image "+
			"has booted. Set the argument health to check this.", rep.Instance)
	}
	rep.stage, rep.healthySince = healthy, since
	return nil
}

// waitHealthy waits until an instance has been healthy for minHealthy, and returns the time at which it became healthy. It gives up at
// the deadline. The limit parameter is used only in the error message.
func (r *run) waitHealthy(ctx context.Context, s *health.Subject, minHealthy, limit time.Duration, deadline time.Time) (time.Time, error) {
	gate := health.Gate{MinHealthy: minHealthy, Deadline: deadline}
	gate.OnWait = r.gateProgress(ctx, s.Name, &gate)
	err := health.Wait(ctx, r.Clock, &gate, func(waited time.Duration) time.Duration {
		interval := r.want.Health.Interval
		switch {
		case !gate.Since().IsZero():
			return interval
		case s.Urgent && waited < retry.DowntimeCheckFor:
			return min(interval, retry.DowntimeCheckPause)
		}
		return min(interval, retry.CheckPause, max(retry.CheckPause/4, waited)) // short pauses at first, for software that starts quickly
	}, func(ctx context.Context) error { return r.checker.Check(ctx, s) })
	switch {
	case err == nil:
		r.log(ctx, s.Name+" passed its health gate", nil)
		return gate.Since(), nil
	case errors.Is(err, health.ErrTimeout):
		seen := "the latest one failed"
		if !gate.Since().IsZero() {
			seen = fmt.Sprintf("the instance became healthy at %s, less than %s before the deadline", gate.Since().UTC().Format(time.RFC3339), retry.Text(minHealthy))
		}
		err = gateError{health.WithLast(fmt.Errorf("the instance was not ready within %s. Its health checks must pass continuously for %s, but %s", retry.Text(limit), retry.Text(minHealthy), seen), gate.Last())}
	case health.IsTerminal(err):
		err = gateError{err}
	default:
		err = health.WithLast(explainCancel(err), gate.Last())
	}
	return time.Time{}, err
}
