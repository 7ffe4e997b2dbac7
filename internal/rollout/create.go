package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/settings"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// prepareMove deletes what an interrupted move to another pool or node has left behind: its old instance, the source volumes, and
// incomplete copies. They would be in the way of this move.
func (r *run) prepareMove(ctx context.Context, rep *replica) error {
	if !rep.volumes.Moves() {
		return nil
	}
	rep.stage = attempted
	staying := rep.Task
	staying.Action = plan.Leave
	volumes := r.volumes.OfTask(r.seen, staying, rep.Current.Node)
	for _, i := range rep.Discard {
		if i.Tags.Phase != app.Active {
			continue
		}
		if err := r.deleteWithSources(ctx, volumes, i); err != nil {
			return fmt.Errorf("could not finish moving its volumes to another pool or node after an interrupted apply: %w", err)
		}
	}
	return rep.volumes.ClearCopies(ctx, rep.Current)
}

// prepareVolumes creates the volumes that the new instance needs.
func (r *run) prepareVolumes(ctx context.Context, rep *replica) error {
	rep.stage = attempted
	if r.image.IsOCI {
		rep.volumes.Owner, rep.volumes.Open = r.containers.ConfiguredUser(rep.want.Spec), true
		rep.volumes.UID, rep.volumes.GID = r.containers.User(rep.want.Spec)
	}
	if rep.Current != nil {
		rep.volumes.DataFolders = r.want.DataFolders(rep.Current, r.image.Config)
	}
	return rep.volumes.Provide(ctx)
}

func (r *run) snapshotFound(ctx context.Context, rep *replica) error {
	if rep.Candidate != nil {
		return nil // the apply that created the candidate has taken the snapshots
	}
	p := plannedAppOf(r).BeforeFirst(rep.volumes)
	if r.changesBuild(rep) {
		p = plannedAppOf(r).BeforeInheriting(rep.volumes, r.want.LastRan[rep.Replica.Key], nextImage(r))
	}
	if err := r.pointStore().Take(ctx, p); err != nil {
		return err
	}
	rep.found = p
	return nil
}

// create creates the new instance as a candidate and pushes its files. If an earlier run left a candidate, create uses that instead.
func (r *run) create(ctx context.Context, rep *replica) error {
	rep.deadline = r.Clock.Now().Add(r.want.Rollout.HealthyDeadline)
	if c := rep.Candidate; c != nil {
		rep.next.Seen = c
		rep.node = c.Node
		rep.found.Name = c.Config[app.KeyFound]
		rep.stage, rep.next.Started = started, true
		// Adopt the candidate by tagging it with our run ID. If the run that created it is still active, it sees the new ID and stops.
		tags := map[string]string{app.KeyRun: r.id, app.KeyFirstRun: c.FirstRun(), app.KeyPending: r.group.rolloutID}
		tags[launcher.HoldKey] = r.holdTag(rep)
		tags[app.KeyRebuilds] = cmp.Or(c.Config[app.KeyRebuilds], r.rebuildsTag(rep))
		return r.instances.Tag(ctx, rep.next.Name, rep.want.Spec.InPlace.Description, tags)
	}
	binding, inPlace := rep.want.Spec.InPlace.Binding, rep.want.Spec.InPlace.Files
	if binding != "" {
		var err error
		inPlace, rep.upstreams, err = r.engine.newUpstreams().Files(ctx, r.kind, rep.next.App, rep.Replica.Key)
		if err != nil {
			return err
		}
		for _, name := range traffic.NamesWithout(rep.upstreams) {
			r.warn(traffic.NoReplicas, "upstream %s (App %q) has no running replica with an address.", name, rep.upstreams[name].App)
		}
	}
	rep.want.Spec = rep.next.App.WrittenPaths.Apply(rep.want.Spec)
	files := slices.Concat(rep.want.Spec.Files, inPlace, r.containers.Files(rep.want.Spec))
	issuer, issues := r.kind.(renderer.Issuer)
	post := r.post(rep)
	post.Config = inventory.Patched(post.Config, r.monitoringTags(ctx, rep, post.Config, r.watchOf(ctx, rep, post.Config)))
	records, err := r.recordsFor(ctx, rep, post.Config)
	if err != nil {
		return err
	}
	files = append(files, records...)
	rep.log = logs.In(post.Devices)
	fills := r.image.IsOCI && rep.volumes.Unused()
	// Create and start the instance in one request if nothing has to be done in between.
	needsMore := len(files) > 0 || issues || r.image.IsOCI
	post.Start = r.site.StartsOnCreate && !needsMore && rep.node != "" && r.plan.Strategy != plan.Recreate
	node := ""
	if r.site.Mode == fleet.Cluster {
		node = rep.node
	}
	devices := settings.Devices(rep.want.Spec, rep.volumes.All())
	rep.requested.creation, err = container.Create(ctx, r.instances, node, post, devices, rep.deadline)
	if !errors.Is(err, inventory.ErrExists) {
		mask.Of(ctx).Created(post.Name)
	}
	if err != nil {
		return err
	}
	rep.stage = created
	rep.deadline = r.Clock.Now().Add(r.want.Rollout.HealthyDeadline) // a slow server takes minutes to unpack an image
	if rep.requested.creation.Started {
		rep.stage, rep.next.Started = started, true
		return nil
	}
	if fills {
		if err := rep.volumes.Fill(ctx, rep.next.Name, rep.next.App.WrittenPaths); err != nil {
			return err
		}
	}
	if issues {
		issued, err := issuer.Issue(rep.next.App, rep.identity(), r.Clock.Now())
		if err != nil {
			return fmt.Errorf("could not generate its files: %w", err)
		}
		files = append(files, issued...)
	}
	if err := r.containers.GiveSecrets(ctx, r.Incus, rep.next.Name, files); err != nil {
		return err
	}
	rep.files = renderer.OnRootDisk(files)
	if rep.Steps.Has(plan.SuspendOld) && rep.next.Name != rep.Instance {
		return r.pushAhead(ctx, rep)
	}
	return r.pushFiles(ctx, rep)
}

// pushAhead is pushFiles for an instance that is renamed in the downtime. It leaves the files to renameNew if they have the addresses of
// upstreams, which may still change, or if a snapshot is forbidden or would copy the root disk.
func (r *run) pushAhead(ctx context.Context, rep *replica) error {
	_, devices := r.site.Expand(rep.want.Spec)
	takesSnapshot := r.site.Rules.AllowsInstanceSnapshots() && r.hasQuickSnapshots(ctx, devices)
	savesTime := len(rep.files) > 0 && rep.todo.Has(plan.SuspendOld)
	rep.lacksFiles = !savesTime || rep.want.Spec.InPlace.Binding != "" || !takesSnapshot
	if rep.lacksFiles {
		return nil
	}

	if err := r.pushFiles(ctx, rep); err != nil {
		return err
	}
	return r.instances.EndFileServer(ctx, rep.next.Name)
}

// outsideImage matches the paths of disks that no link of an image can affect.
var outsideImage = regexp.MustCompile(`^/?$|^/(dev|proc|sys)(/|$)`)

// disksOf returns the disks whose paths may lead through a link of a container image.
func (r *run) disksOf(rep *replica) map[string]instance.Disk {
	all, devices := map[string]instance.Disk{}, rep.want.Spec.Devices
	for name, device := range devices {
		if at := device["path"]; r.image.IsOCI && device["type"] == "disk" && !outsideImage.MatchString(at) {
			all[name] = instance.Disk{Path: path.Clean(at), Written: rep.next.App.WrittenPaths.OfDevice(devices, name)}
		}
	}
	return all
}

func (r *run) pushFiles(ctx context.Context, rep *replica) error {
	if r.image.IsOCI {
		if err := r.instances.FollowLinks(ctx, rep.next.Name, r.disksOf(rep)); err != nil {
			return fmt.Errorf("could not look for links at the paths of its mounts: %w", err)
		}
	}
	for _, file := range rep.files {
		if err := r.instances.PushFile(ctx, rep.next.Name, file); err != nil {
			return fmt.Errorf("could not push %s: %w", file.Path, err)
		}
	}
	binding := rep.want.Spec.InPlace.Binding
	if binding == "" {
		return nil
	}
	return r.engine.newUpstreams().Recheck(ctx, rep.next.Name, rep.upstreams, &traffic.Wanted{App: rep.next.App, Binding: binding})
}

// post returns the request that creates the new instance.
func (r *run) post(rep *replica) incus.InstancesPost {
	c := settings.Candidate{
		Name: rep.next.Name, Identity: rep.identity(), Kind: r.kind, Want: rep.want, VM: r.want.App.VM, Old: rep.Current,
		Image: r.image, Containers: r.containers, Boot: r.site.Boot, Volumes: rep.volumes.All(), Upstreams: rep.upstreams, Term: r.engine.termOf(r.appName),
		Tags: map[string]string{app.KeyRun: r.id, app.KeyPending: r.group.rolloutID, app.KeyFound: rep.found.Name, app.KeyArguments: r.want.Arguments},
	}
	c.Tags[app.KeyPages] = rep.next.BaselinePages.Text()
	c.Tags[listing.Key] = listing.WithClosed(r.want.Listing, r.want.ClosesRoutes)
	c.Tags[app.KeyRestored] = r.returnsTo()
	c.Tags[app.KeyRejected] = r.rejectedTag(rep)
	c.Tags[app.KeyPendingReturn] = r.undoPoint
	c.Tags[app.KeyAvoidedNodes] = r.avoidsTag(rep)
	c.Tags[app.KeyRebuilds] = r.rebuildsTag(rep)
	c.Tags[launcher.HoldKey] = r.holdTag(rep)
	if rep.Current == nil && r.want.App.IsService() {
		c.Tags[app.KeyFirstImage] = r.want.App.Image
	}
	c.Placement = rep.spot
	if rep.inheritsAddress() {
		c.Placement.Address = netip.Addr{}
	}
	if r.want.Prior.New && rep == r.replicas[0] {
		c.Tags[app.KeyCreating] = "true"
	}
	// After a reboot, the instance may start only if it has its data, and if no old one does. That begins with suspendOld or promote.
	oldBoots := rep.todo.Has(plan.SuspendOld) || (rep.todo.Has(plan.StopOld) && !r.plan.StableNames)
	c.NoBoot = oldBoots || rep.point.IsJoint
	return c.Post()
}

func (r *run) start(ctx context.Context, rep *replica) error {
	if rep.stage >= started {
		return nil
	}
	if err := rep.volumes.WriteFiles(ctx, rep.want.Spec.AllFiles()); err != nil {
		return err
	}
	if !r.plan.Joint && r.group.mayMixUserIDs() { // otherwise shareVolumes has done it
		if err := rep.volumes.ShareAcrossIDs(ctx); err != nil {
			return err
		}
	}
	if err := r.containers.NestDisks(ctx, r.instances, rep.next.Name, rep.want.Spec); err != nil {
		return fmt.Errorf("could not prepare its mounts: %w", err)
	}
	if err := r.forwardPortsEarly(ctx, rep, rep.next.Name); err != nil {
		return err
	}
	r.noteHandover(rep, rep.stopped)
	err := retry.WhileBusy(ctx, r.Clock, rep.deadline, func() error { return r.instances.Start(ctx, rep.next.Name) })
	if err == nil {
		rep.stage, rep.next.Started = started, true
	}
	rep.requested.start = ctx.Err() != nil || retry.Temporary(err)
	return err
}
