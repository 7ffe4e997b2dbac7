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

// creation has the steps that create a replica's new instance, give it its final name, and start it.
type creation struct {
	*run
	rep *replica

	files      []renderer.File     // to write to the new instance
	lacksFiles bool                // it gets them after its rename
	upstreams  inventory.Upstreams // the addresses in its configuration
}

// prepareMove deletes what an interrupted move to another pool or node has left behind: its old instance, the source volumes, and
// incomplete copies. They would be in the way of this move.
func (c *creation) prepareMove(ctx context.Context) error {
	rep := c.rep
	if !rep.volumes.Moves() {
		return nil
	}
	rep.reached = attempted
	staying := rep.Task
	staying.Action = plan.Leave
	volumes := c.volumes.OfTask(c.seen, staying, rep.Current.Node)
	for _, i := range rep.Discard {
		if i.Tags.Phase != app.Active {
			continue
		}
		if err := c.deleteWithSources(ctx, volumes, i); err != nil {
			return fmt.Errorf("could not finish moving its volumes to another pool or node after an interrupted apply: %w", err)
		}
	}
	return rep.volumes.ClearCopies(ctx, rep.Current)
}

// prepareVolumes creates the volumes that the new instance needs.
func (c *creation) prepareVolumes(ctx context.Context) error {
	rep := c.rep
	rep.reached = attempted
	if c.image.IsOCI {
		rep.volumes.Owner, rep.volumes.Open = c.containers.ConfiguredUser(rep.want.Spec), true
		rep.volumes.UID, rep.volumes.GID = c.containers.User(rep.want.Spec)
	}
	if rep.Current != nil {
		rep.volumes.DataFolders = c.want.DataFolders(rep.Current, c.image.Config)
	}
	return rep.volumes.Provide(ctx)
}

func (c *creation) snapshotFound(ctx context.Context) error {
	rep := c.rep
	if rep.Candidate != nil {
		return nil // the apply that created the candidate has taken the snapshots
	}
	p := plannedAppOf(c.run).BeforeFirst(rep.volumes)
	if c.changesBuild(rep) {
		p = plannedAppOf(c.run).BeforeInheriting(rep.volumes, c.want.LastRan[rep.Replica.Key], nextImage(c.run))
	}
	if err := c.pointStore().Take(ctx, p); err != nil {
		return err
	}
	rep.found = p
	return nil
}

// create creates the new instance as a candidate and pushes its files. If an earlier run left a candidate, create uses that instead.
func (c *creation) create(ctx context.Context) error {
	rep := c.rep
	rep.deadline = c.Clock.Now().Add(c.want.Rollout.HealthyDeadline)
	if left := rep.Candidate; left != nil {
		return c.reuse(ctx, left)
	}

	binding, inPlace := rep.want.Spec.InPlace.Binding, rep.want.Spec.InPlace.Files
	if binding != "" {
		var err error
		inPlace, c.upstreams, err = c.engine.newUpstreams().Files(ctx, c.kind, rep.next.App, rep.Replica.Key)
		if err != nil {
			return err
		}
		for _, name := range traffic.NamesWithout(c.upstreams) {
			c.warn(traffic.NoReplicas, "upstream %s (App %q) has no running replica with an address.", name, c.upstreams[name].App)
		}
	}
	rep.want.Spec = rep.next.App.WrittenPaths.Apply(rep.want.Spec)
	files := slices.Concat(rep.want.Spec.Files, inPlace, c.containers.Files(rep.want.Spec))

	post := c.post()
	m := monitoringOf(c.run)
	post.Config = inventory.Patched(post.Config, m.tags(ctx, rep.next.App, post.Config, m.watchOf(ctx, rep.next.App, post.Config)))
	records, err := c.recordsFor(ctx, post.Config)
	if err != nil {
		return err
	}
	files = append(files, records...)
	rep.log = logs.In(post.Devices)

	fills := c.image.IsOCI && rep.volumes.Unused()
	// Create and start the instance in one request if nothing has to be done in between.
	_, issues := c.kind.(renderer.Issuer)
	needsMore := len(files) > 0 || issues || c.image.IsOCI
	post.Start = c.site.StartsOnCreate && !needsMore && rep.node != "" && c.plan.Strategy != plan.Recreate
	node := ""
	if c.site.Mode == fleet.Cluster {
		node = rep.node
	}
	devices := settings.Devices(rep.want.Spec, rep.volumes.All())
	rep.requested.creation, err = container.Create(ctx, c.instances, node, post, devices, rep.deadline)
	if !errors.Is(err, inventory.ErrExists) {
		mask.Of(ctx).Created(post.Name)
	}
	if err != nil {
		return err
	}

	rep.reached = created
	rep.deadline = c.Clock.Now().Add(c.want.Rollout.HealthyDeadline) // a slow server takes minutes to unpack an image
	if rep.requested.creation.Started {
		rep.reached, rep.next.Started = started, true
		return nil
	}
	return c.populate(ctx, files, fills)
}

// reuse continues with the candidate that an earlier apply has left.
func (c *creation) reuse(ctx context.Context, left *inventory.Instance) error {
	rep := c.rep
	rep.next.Seen = left
	rep.node = left.Node
	rep.found.Name = left.Config[app.KeyFound]
	rep.reached, rep.next.Started = started, true
	// Adopt the candidate by tagging it with our run ID. If the run that created it is still active, it sees the new ID and stops.
	tags := map[string]string{app.KeyRun: c.id, app.KeyFirstRun: left.FirstRun(), app.KeyPending: c.group.rolloutID}
	tags[launcher.HoldKey] = holderOf(c.run).holdTag(rep)
	tags[app.KeyRebuilds] = cmp.Or(left.Config[app.KeyRebuilds], c.rebuildsTag())
	return c.instances.Tag(ctx, rep.next.Name, rep.want.Spec.InPlace.Description, tags)
}

// populate gives the stopped new instance its files. If fills is set, its unused volumes first get the content that the image has at their paths.
func (c *creation) populate(ctx context.Context, files []renderer.File, fills bool) error {
	rep := c.rep
	if fills {
		if err := rep.volumes.Fill(ctx, rep.next.Name, rep.next.App.WrittenPaths); err != nil {
			return err
		}
	}
	if issuer, issues := c.kind.(renderer.Issuer); issues {
		issued, err := issuer.Issue(rep.next.App, rep.identity(), c.Clock.Now())
		if err != nil {
			return fmt.Errorf("could not generate its files: %w", err)
		}
		files = append(files, issued...)
	}
	if err := c.containers.GiveSecrets(ctx, c.Incus, rep.next.Name, files); err != nil {
		return err
	}
	c.files = renderer.OnRootDisk(files)
	if rep.Steps.Has(plan.SuspendOld) && rep.next.Name != rep.Instance {
		return c.pushAhead(ctx)
	}
	return c.pushFiles(ctx)
}

// pushAhead is pushFiles for an instance that is renamed in the downtime. It leaves the files to renameNew if they have the addresses of
// upstreams, which may still change, or if a snapshot is forbidden or would copy the root disk.
func (c *creation) pushAhead(ctx context.Context) error {
	rep := c.rep
	_, devices := c.site.Expand(rep.want.Spec)
	takesSnapshot := c.site.Rules.AllowsInstanceSnapshots() && c.hasQuickSnapshots(ctx, devices)
	savesTime := len(c.files) > 0 && rep.todo.Has(plan.SuspendOld)
	c.lacksFiles = !savesTime || rep.want.Spec.InPlace.Binding != "" || !takesSnapshot
	if c.lacksFiles {
		return nil
	}

	if err := c.pushFiles(ctx); err != nil {
		return err
	}
	return c.instances.EndFileServer(ctx, rep.next.Name)
}

// outsideImage matches the paths of disks that no link of an image can affect.
var outsideImage = regexp.MustCompile(`^/?$|^/(dev|proc|sys)(/|$)`)

// disksOf returns the disks whose paths may lead through a link of a container image.
func (c *creation) disksOf() map[string]instance.Disk {
	all, devices := map[string]instance.Disk{}, c.rep.want.Spec.Devices
	for name, device := range devices {
		if at := device["path"]; c.image.IsOCI && device["type"] == "disk" && !outsideImage.MatchString(at) {
			all[name] = instance.Disk{Path: path.Clean(at), Written: c.rep.next.App.WrittenPaths.OfDevice(devices, name)}
		}
	}
	return all
}

func (c *creation) pushFiles(ctx context.Context) error {
	rep := c.rep
	if c.image.IsOCI {
		if err := c.instances.FollowLinks(ctx, rep.next.Name, c.disksOf()); err != nil {
			return fmt.Errorf("could not look for links at the paths of its mounts: %w", err)
		}
	}
	for _, file := range c.files {
		if err := c.instances.PushFile(ctx, rep.next.Name, file); err != nil {
			return fmt.Errorf("could not push %s: %w", file.Path, err)
		}
	}
	binding := rep.want.Spec.InPlace.Binding
	if binding == "" {
		return nil
	}
	return c.engine.newUpstreams().Recheck(ctx, rep.next.Name, c.upstreams, &traffic.Wanted{App: rep.next.App, Binding: binding})
}

// post returns the request that creates the new instance.
func (c *creation) post() incus.InstancesPost {
	rep := c.rep
	candidate := settings.Candidate{
		Name: rep.next.Name, Identity: rep.identity(), Kind: c.kind, Want: rep.want, VM: c.want.App.VM, Old: rep.Current,
		Image: c.image, Containers: c.containers, Boot: c.site.Boot, Volumes: rep.volumes.All(), Upstreams: c.upstreams, Term: c.engine.termOf(c.appName),
		Tags: map[string]string{app.KeyRun: c.id, app.KeyPending: c.group.rolloutID, app.KeyFound: rep.found.Name, app.KeyArguments: c.want.Arguments},
	}
	candidate.Tags[app.KeyPages] = rep.next.BaselinePages.Text()
	candidate.Tags[listing.Key] = listing.WithClosed(c.want.Listing, c.want.ClosesRoutes)
	candidate.Tags[app.KeyRestored] = c.returnsTo()
	candidate.Tags[app.KeyRejected] = c.rejectedTag()
	candidate.Tags[app.KeyPendingReturn] = c.undoPoint
	candidate.Tags[app.KeyAvoidedNodes] = c.avoidsTag()
	candidate.Tags[app.KeyRebuilds] = c.rebuildsTag()
	candidate.Tags[launcher.HoldKey] = holderOf(c.run).holdTag(rep)
	if rep.Current == nil && c.want.App.IsService() {
		candidate.Tags[app.KeyFirstImage] = c.want.App.Image
	}
	candidate.Placement = rep.spot
	if rep.inheritsAddress() {
		candidate.Placement.Address = netip.Addr{}
	}
	if c.want.Prior.New && rep == c.replicas[0] {
		candidate.Tags[app.KeyCreating] = "true"
	}
	// After a reboot, the instance may start only if it has its data, and if no old one does. That begins with suspendOld or promote.
	oldBoots := rep.todo.Has(plan.SuspendOld) || (rep.todo.Has(plan.StopOld) && !c.plan.StableNames)
	candidate.NoBoot = oldBoots || rep.point.IsJoint
	return candidate.Post()
}

func (c *creation) start(ctx context.Context) error {
	rep := c.rep
	if rep.reached >= started {
		return nil
	}
	if err := rep.volumes.WriteFiles(ctx, rep.want.Spec.AllFiles()); err != nil {
		return err
	}
	if !c.plan.Joint && c.group.mayMixUserIDs() { // otherwise shareVolumes has done it
		if err := rep.volumes.ShareAcrossIDs(ctx); err != nil {
			return err
		}
	}
	if err := c.containers.NestDisks(ctx, c.instances, rep.next.Name, rep.want.Spec); err != nil {
		return fmt.Errorf("could not prepare its mounts: %w", err)
	}
	if err := c.forwardPortsEarly(ctx, rep, rep.next.Name); err != nil {
		return err
	}
	c.noteHandover(rep, rep.stopped)
	err := retry.WhileBusy(ctx, c.Clock, rep.deadline, func() error { return c.instances.Start(ctx, rep.next.Name) })
	if err == nil {
		rep.reached, rep.next.Started = started, true
	}
	rep.requested.start = ctx.Err() != nil || retry.Temporary(err)
	return err
}
