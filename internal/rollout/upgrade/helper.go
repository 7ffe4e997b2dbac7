package upgrade

import (
	"context"
	"fmt"
	"maps"
	"net"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// createHelper creates and starts the temporary instance that upgrades copies of the data. It is tagged as a candidate, so that later
// applies find it.
func (u *Upgrade) createHelper(ctx context.Context) error {
	a, old := u.app, u.Writer.Task.Current
	node := ""
	if a.Site.Mode == fleet.Cluster {
		node = old.Node
	}
	var err error
	u.helperCreation, err = a.Instances.Create(ctx, node, u.helperPost(), a.Clock.Now().Add(a.Want.Rollout.HealthyDeadline))
	if err != nil {
		return fmt.Errorf("could not create %s: %w", u.helperName, err)
	}
	for _, file := range u.Writer.Want.Spec.Files {
		if err := a.Instances.PushFile(ctx, u.helperName, file); err != nil {
			return fmt.Errorf("could not push %s: %w", file.Path, err)
		}
	}
	if err := a.Instances.Start(ctx, u.helperName); err != nil {
		return fmt.Errorf("could not start %s: %w", u.helperName, err)
	}
	u.converter, err = a.Upgrader.PrepareUpgrade(ctx, renderer.Upgrade{
		App: a.Want.AppOf(u.Writer.Task.Replica.Key), Writer: old.Name, Helper: u.helperName, Machine: a.Instances, Log: a.Log,
		Copy: func(ctx context.Context, paths map[string]string) error {
			return a.Incus.CopyInstanceFiles(ctx, old.Name, u.helperName, paths)
		},
		Dial: func(ctx context.Context, post incus.ExecPost) (net.Conn, error) {
			return a.Incus.DialExec(ctx, old.Name, post, nil)
		},
		Clone: u.startOnClones,
	})
	return err
}

// helperPost returns the request that creates the helper. It resembles the new instance, but has no network and only a root disk, so that
// the rehearsal can't affect anything else, such as a backup archive.
func (u *Upgrade) helperPost() incus.InstancesPost {
	post := u.rollout.Post(true)
	post.Name = u.helperName
	for _, key := range []string{app.KeySpec, app.KeyBinding, app.KeyUpstreams, app.KeyNICs} {
		delete(post.Config, key)
	}
	maps.Copy(post.Config, map[string]string{app.KeyUpgrade: string(app.Helper), inventory.BootKey: inventory.NoBoot, "security.protection.delete": "false"})
	all := map[string]map[string]string{}
	for _, profile := range u.app.Site.Profiles {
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
func (u *Upgrade) rehearse(ctx context.Context) error {
	a := u.app
	if err := a.Instances.Kill(ctx, u.helperName); err != nil {
		return err
	}
	if err := u.converter.Rehearse(ctx); err != nil {
		return err
	}
	if err := a.Instances.Kill(ctx, u.helperName); err != nil {
		return err
	}
	// The rehearsal can't measure how long the real instances take to stop and start.
	// Assume that they take as long as the rehearsal did, but cap this estimate at one minute.
	took := a.Clock.Now().Sub(u.cloneStartedAt)
	least := took + a.Want.Rollout.MinHealthyTime
	expected := (least + min(took, time.Minute)).Round(time.Second)
	a.Log(ctx, "the rehearsal succeeded; expect a downtime of about "+retry.Seconds(least)+" to "+retry.Text(expected), app.StepLogFields())
	if end, ok := ctx.Deadline(); ok && time.Until(end) < 2*expected {
		return fmt.Errorf("the upgrade takes about %s, so the apply could time out during the downtime. Increase timeouts.update", retry.Text(expected))
	}
	var mounted []string
	for _, v := range a.Want.App.Volumes {
		mounted = append(mounted, v.Name)
	}
	if err := a.Instances.Detach(ctx, &inventory.Instance{Name: u.helperName}, mounted); err != nil {
		return err
	}
	return a.Volumes.DeleteClones(ctx, u.Writer.Task.Current)
}

// upgradeData upgrades a copy of the stopped instance's data, and deletes the helper.
func (u *Upgrade) upgradeData(ctx context.Context) error {
	a, old := u.app, u.Writer.Task.Current.Name
	before, _, err := a.Incus.GetInstance(ctx, old)
	if err != nil {
		return err
	}
	if err := u.converter.Convert(ctx); err != nil {
		return err
	}
	if err := a.Instances.Discard(ctx, u.helperName); err != nil {
		return err
	}
	after, _, err := a.Incus.GetInstance(ctx, old)
	if err != nil {
		return err
	}
	if before.Running() || !after.LastUsedAt.Equal(before.LastUsedAt) {
		return fmt.Errorf("%s was started by another user or process, so the copy of its volumes may be out of date", old)
	}
	return u.Writer.Volumes.CompleteClones(ctx)
}

// startOnClones clones the writer's volumes, and starts the helper with them.
func (u *Upgrade) startOnClones(ctx context.Context) error {
	a := u.app
	u.cloneStartedAt = a.Clock.Now()
	clones, err := u.Writer.Volumes.Clone(ctx)
	if err != nil {
		return err
	}
	raw, _, err := a.Incus.GetInstance(ctx, u.helperName)
	if err != nil {
		return err
	}
	put := raw.Put()
	put.Devices = map[string]map[string]string{}
	maps.Copy(put.Devices, raw.Devices)
	for _, v := range clones {
		put.Devices[v.Want.Name] = map[string]string{"type": "disk", "path": v.Want.Path, "pool": v.Pool, "source": v.Name}
	}
	if err := a.Instances.Update(ctx, u.helperName, put, ""); err != nil {
		return fmt.Errorf("could not attach the copied volumes to %s: %w", u.helperName, err)
	}
	if err := a.Instances.Start(ctx, u.helperName); err != nil {
		return fmt.Errorf("could not start %s: %w", u.helperName, err)
	}
	// If the mounts can't be read, a hidden volume still fails the upgrade, but with a less helpful error.
	helper := &inventory.Instance{Name: u.helperName, Config: raw.Config, Devices: put.Devices, OwnDevices: put.Devices}
	hidden, _ := mount.FindWithRetries(ctx, a.Incus, a.Clock, helper, nil)
	return mount.Join(hidden)
}
