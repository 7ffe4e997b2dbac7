package major

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// This file creates the two temporary instances of an upgrade: one of the old version for the dump, and one of the new version for the load. They have no
// network, and run nothing but the upgrade's scripts. The "old instance" is neither of the two, but the service's regular instance before the upgrade.

// volumePath is where both instances mount the whole data volume.
const volumePath = "/homelab-ops-volume"

// conversion is the state of a running Upgrade.
type conversion struct {
	Upgrade
	instances   *instance.Client
	volumeOwner string // the name with which the volumes to convert begin: the stack's, or that of its copy in a rehearsal

	oldInstance *incus.Instance // the service's current instance
	newImage    string          // the fingerprint of the new image
	node        string          // empty on a standalone server
}

// prepare looks up the old instance, its node and the new image. It reports false if there is nothing to do, because the repair of an interrupted apply
// has already completed the upgrade.
func (c *conversion) prepare(ctx context.Context, e *rollout.Engine, wants []plan.Request) (needed bool, err error) {
	var noPriorState inventory.App
	observed, err := e.Observe(ctx, c.App, noPriorState)
	if err != nil {
		return false, err
	}
	replica := cmp.Or(observed.Replicas["0"], &inventory.Replica{}) // the service's only replica
	if replica.Active == nil {
		return false, errors.New("the instance of the old version is gone")
	}
	if replica.Active.Tags.Image != c.Old { // the service no longer runs the image that wrote the data
		return false, nil
	}

	// Use the image that the plan showed, or that of the new instance if the rollout has already created it.
	c.newImage = wants[slices.IndexFunc(wants, func(want plan.Request) bool { return want.App.Name == c.App })].Expected.Fingerprint
	if replica.Candidate != nil {
		c.newImage = replica.Candidate.Tags.Image
	}
	if len(observed.Nodes) > 0 { // on a cluster
		c.node = replica.Active.Node
	}
	c.oldInstance, _, err = e.Incus.GetInstance(ctx, replica.Active.Name)
	return true, err
}

// baseRequest returns the part of the creation request that both instances share: the old instance's limits and ID mapping, its root disk, and the data
// volume. All other devices are disabled.
func (c *conversion) baseRequest(role string) incus.InstancesPost {
	post := incus.InstancesPost{Name: temporary.SandboxName(c.Volume.Owner) + "-upgrade-" + role, Type: "container"}
	post.Profiles = c.oldInstance.Profiles
	// The instance doesn't start with the server, may be deleted, and sleeps as root (for a year) instead of running the image's command.
	post.Config = map[string]string{
		inventory.BootKey: inventory.NoBoot, "security.protection.delete": "false",
		renderer.CommandKey: "sleep 31536000", "oci.uid": "0", "oci.gid": "0", "oci.cwd": "/",
	}
	for key, value := range c.oldInstance.Config {
		if app.IsLimit(key) || key == "raw.idmap" || key == "security.privileged" || strings.HasPrefix(key, "security.idmap.") {
			post.Config[key] = value
		}
	}

	post.Devices = map[string]map[string]string{}
	for name, device := range c.oldInstance.ExpandedDevices {
		post.Devices[name] = map[string]string{"type": "none"}
		if device["type"] == "disk" && device["path"] == "/" {
			post.Devices[name] = device
		}
	}
	for _, m := range inventory.MountsOf(c.oldInstance.Devices) {
		if m.Volume == c.Volume.Name() {
			post.Devices["homelab-ops.volume"] = map[string]string{"type": "disk", "pool": m.Pool, "source": c.sourceToConvert(m.Volume), "path": volumePath}
		}
	}
	return post
}

// sourceToConvert returns the volume to mount in place of source, a volume of the stack. That is source itself in a real upgrade, and its copy in a
// rehearsal, which tries the update on copies of the volumes.
func (c *conversion) sourceToConvert(source string) string {
	return c.volumeOwner + strings.TrimPrefix(source, c.Volume.Owner)
}

// loadInstanceRequest returns the request that creates an instance of the new image.
func (c *conversion) loadInstanceRequest() incus.InstancesPost {
	post := c.baseRequest(Load)
	post.Source = incus.InstanceSource{Type: "image", Fingerprint: c.newImage}
	return post
}

// dumpInstanceRequest returns the request that copies the old instance. A fresh instance of the old image would not do, because PostgreSQL may need files
// from the root disk and from the other mounts.
func (c *conversion) dumpInstanceRequest() incus.InstancesPost {
	post := c.baseRequest(Dump)
	post.Source = incus.InstanceSource{Type: "copy", Source: c.oldInstance.Name, InstanceOnly: true, AllowInconsistent: true}
	for key := range c.oldInstance.Config { // Incus copies every key that the request omits, so clear the unwanted ones
		if strings.HasPrefix(key, app.TagPrefix) || key == renderer.RawLXCKey || key == inventory.NoStartKey || strings.HasPrefix(key, "linux.sysctl.") {
			post.Config[key] = ""
		}
	}
	const ociKey = "volatile.container.oci" // marks an application container
	post.Config[ociKey] = c.oldInstance.Config[ociKey]

	for name, device := range c.oldInstance.Devices {
		switch {
		case device["type"] != "disk", device["path"] == "/", name == app.LogDevice: // keep what baseRequest has set
		case device["pool"] != "" && strings.HasPrefix(device["source"], c.Volume.Owner+"-"): // a volume of the stack
			post.Devices[name] = inventory.Patched(device, map[string]string{"source": c.sourceToConvert(device["source"])})
		case device["pool"] != "", app.IsHostPath(device): // other volumes and host paths: read-only, because a rollback could not undo writes to them
			post.Devices[name] = inventory.Patched(device, map[string]string{"readonly": "true", "recursive": ""})
		}
	}
	return post
}

// withInstance creates and starts an instance, calls use, and deletes the instance. If the apply is killed, the next apply deletes it.
func (c *conversion) withInstance(ctx context.Context, post incus.InstancesPost, use func(name string) error) error {
	creation, err := c.instances.Create(ctx, c.node, post, c.instances.Clock.Now().Add(retry.OperationTimeout))
	if err == nil {
		err = c.instances.Start(ctx, post.Name)
	}
	if err != nil {
		err = fmt.Errorf("could not start the temporary container %s: %w", post.Name, err)
	} else {
		err = use(post.Name)
	}

	ctx, stop := retry.Detached(ctx, retry.DeleteTimeout)
	defer stop()
	// The server may still be creating the instance, for example after a cancellation, so wait for that before deleting it.
	discard := func() error { return c.instances.Discard(ctx, post.Name) }
	return errors.Join(err, c.instances.Await(ctx, post.Name, creation), retry.WhileTemporary(ctx, c.instances.Clock, discard))
}

// runScript runs a script in an instance, and returns its standard output. If the script fails, the error includes the start of its standard error.
func (c *conversion) runScript(ctx context.Context, instance, name, script string) (string, error) {
	c.instances.Log(ctx, name+" the databases of "+c.App, app.StepLogFields())
	result, err := c.instances.Exec(ctx, instance, incus.ExecPost{
		Command: []string{"bash", "-c", commonScript + script, name}, Cwd: "/",
		Environment: map[string]string{"VOLUME": volumePath, "TARGET": path.Join(volumePath, c.Folder)},
	})
	if err == nil && result.ExitCode != 0 {
		const maxStderr = 2000
		stderr := strings.TrimSpace(strings.ToValidUTF8(string(result.Stderr[:min(len(result.Stderr), maxStderr)]), ""))
		err = fmt.Errorf("the %s has failed: %s", name, cmp.Or(stderr, fmt.Sprint("status ", result.ExitCode)))
	}
	return string(result.Stdout), err
}
