package rollout

import (
	"context"
	"fmt"
	"maps"
	"net"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// helper is the temporary instance that upgrades copies of the data. It is tagged as a candidate, so that later runs find it.
type helper struct {
	name      string
	creation  *instance.Creation
	converter renderer.Converter
	cloned    time.Time // when the latest copy began
}

// prepareUpgrade tags the old instances with their roles, and creates the helper.
func (r *run) prepareUpgrade(ctx context.Context, rep *replica) error {
	// Delete the snapshots of earlier updates. Destroy restores a suspended instance's volumes from such snapshots, so destroying the App
	// after an interrupted upgrade would bring back stale data.
	for _, each := range r.replicas {
		volumes := r.volumes.Of(volume.Replica{Key: each.Replica.Key, Node: each.node, Generation: each.Generation, Current: each.Current})
		if err := volumes.DeleteUpdateSnapshots(ctx, each.Current); err != nil {
			return err
		}
	}
	err := r.setRole(ctx, rep.Current, app.OldWriter)
	for _, other := range r.replicas {
		if other != rep && err == nil {
			err = r.setRole(ctx, other.Current, app.OldStandby)
		}
	}
	if err != nil {
		return err
	}
	h := &rep.helper
	h.name = r.want.App.Name + "-upgrade"
	node := ""
	if r.site.Mode == fleet.Cluster {
		node = rep.node
	}
	if h.creation, err = r.instances.Create(ctx, node, r.helperPost(rep), r.Clock.Now().Add(r.want.Rollout.HealthyDeadline)); err != nil {
		return fmt.Errorf("could not create %s: %w", h.name, err)
	}
	for _, file := range rep.want.Spec.Files {
		if err := r.instances.PushFile(ctx, h.name, file); err != nil {
			return fmt.Errorf("could not push %s: %w", file.Path, err)
		}
	}
	if err := r.instances.Start(ctx, h.name); err != nil {
		return fmt.Errorf("could not start %s: %w", h.name, err)
	}
	h.converter, err = r.kind.(renderer.Upgrader).PrepareUpgrade(ctx, renderer.Upgrade{
		App: r.want.AppOf(rep.Replica.Key), Writer: rep.Current.Name, Helper: h.name, Machine: r.instances, Log: r.log,
		Copy: func(ctx context.Context, paths map[string]string) error {
			return r.Incus.CopyInstanceFiles(ctx, rep.Current.Name, h.name, paths)
		},
		Dial: func(ctx context.Context, post incus.ExecPost) (net.Conn, error) {
			return r.Incus.DialExec(ctx, rep.Current.Name, post, nil)
		},
		Clone: func(ctx context.Context) error { return r.startOnClones(ctx, rep) },
	})
	return err
}

func (r *run) setRole(ctx context.Context, i *inventory.Instance, role app.UpgradeRole) error {
	return r.instances.Tag(ctx, i.Name, i.Description, map[string]string{app.KeyUpgrade: string(role), app.KeyStopping: ""})
}

// helperPost returns the request that creates the helper, the temporary instance that rehearses the upgrade. It resembles the new instance,
// but has no network and only a root disk, so that the rehearsal can't affect anything else, such as a backup archive.
func (r *run) helperPost(rep *replica) incus.InstancesPost {
	post := r.post(rep)
	post.Name = rep.helper.name
	for _, key := range []string{app.KeySpec, app.KeyBinding, app.KeyUpstreams, app.KeyNICs} {
		delete(post.Config, key)
	}
	post.Config[app.KeyUpgrade], post.Config[inventory.BootKey], post.Config["security.protection.delete"] = string(app.Helper), inventory.NoBoot, "false"
	if r.image.Container {
		maps.Copy(post.Config, renderer.Container{Command: []string{"/bin/sleep", "365d"}, WorkingDir: "/"}.Config())
	}
	all := map[string]map[string]string{}
	for _, profile := range r.site.Profiles {
		maps.Copy(all, profile.Devices)
	}
	maps.Copy(all, post.Devices)
	for name, device := range all {
		if device["type"] != "disk" || device["path"] != "/" {
			post.Devices[name] = map[string]string{"type": "none"}
		}
	}
	return post
}

// rehearse upgrades a copy of the data while the old version serves, and deletes the copy.
func (r *run) rehearse(ctx context.Context, rep *replica) error {
	if err := r.instances.Kill(ctx, rep.helper.name); err != nil {
		return err
	}
	if err := rep.helper.converter.Rehearse(ctx); err != nil {
		return err
	}
	if err := r.instances.Kill(ctx, rep.helper.name); err != nil {
		return err
	}
	// The rehearsal can't measure how long the real instances take to stop and start.
	// Assume that they take as long as the rehearsal did, but cap this estimate at one minute.
	took := r.Clock.Now().Sub(rep.helper.cloned)
	least := took + r.want.Rollout.MinHealthyTime
	expected := (least + min(took, time.Minute)).Round(time.Second)
	r.log(ctx, "the rehearsal succeeded; expect a downtime of about "+seconds(least)+" to "+retry.Text(expected), nil)
	if end, ok := ctx.Deadline(); ok && time.Until(end) < 2*expected {
		return fmt.Errorf("the upgrade takes about %s, so the apply could time out during the downtime. Increase timeouts.update", retry.Text(expected))
	}
	var mounted []string
	for _, v := range r.want.App.Volumes {
		mounted = append(mounted, v.Name)
	}
	if err := r.instances.Detach(ctx, &inventory.Instance{Name: rep.helper.name}, mounted); err != nil {
		return err
	}
	return r.volumes.DeleteClones(ctx, rep.Current)
}

// upgradeData upgrades a copy of the stopped instance's data, and deletes the helper.
func (r *run) upgradeData(ctx context.Context, rep *replica) error {
	before, _, err := r.Incus.GetInstance(ctx, rep.Current.Name)
	if err != nil {
		return err
	}
	if err := rep.helper.converter.Convert(ctx); err != nil {
		return err
	}
	if err := r.instances.Discard(ctx, rep.helper.name); err != nil {
		return err
	}
	after, _, err := r.Incus.GetInstance(ctx, rep.Current.Name)
	if err != nil {
		return err
	}
	if before.Running() || !after.LastUsedAt.Equal(before.LastUsedAt) {
		return fmt.Errorf("%s was started by another user or process, so the copy of its volumes may be out of date", after.Name)
	}
	return rep.volumes.CompleteClones(ctx)
}

// startOnClones clones the replica's volumes, and starts the helper with them.
func (r *run) startOnClones(ctx context.Context, rep *replica) error {
	rep.helper.cloned = r.Clock.Now()
	name := rep.helper.name
	clones, err := rep.volumes.Clone(ctx)
	if err != nil {
		return err
	}
	raw, _, err := r.Incus.GetInstance(ctx, name)
	if err != nil {
		return err
	}
	put := raw.Put()
	put.Devices = map[string]map[string]string{}
	maps.Copy(put.Devices, raw.Devices)
	for _, v := range clones {
		put.Devices[v.Want.Name] = map[string]string{"type": "disk", "path": v.Want.Path, "pool": v.Pool, "source": v.Name}
	}
	if err := r.instances.Update(ctx, name, put, ""); err != nil {
		return fmt.Errorf("could not attach the copied volumes to %s: %w", name, err)
	}
	if err := r.instances.Start(ctx, name); err != nil {
		return fmt.Errorf("could not start %s: %w", name, err)
	}
	// If the mounts can't be read, a hidden volume still fails the upgrade, but with a less helpful error.
	hidden, _ := mount.FindWithRetries(ctx, r.Incus, r.Clock, &inventory.Instance{Name: name, Config: raw.Config, Devices: put.Devices, OwnDevices: put.Devices}, nil)
	return mount.Join(hidden)
}
