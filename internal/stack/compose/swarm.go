package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

// This file converts the settings that come from Docker Swarm, mostly under the key deploy: placement on nodes, replicas and rolling updates. It also
// checks that the replicas of a service can share their volumes.

// Deploy describes how the replicas of a service are placed, addressed and updated.
type Deploy struct {
	placement.Rules
	Pooled      bool          // the service's host names resolve to all its replicas
	StartsFirst bool          // if possible, a new instance starts while the old one is still running
	Parallelism int           // with StartsFirst: how many replicas are updated at a time
	Pause       time.Duration // with StartsFirst: how long a new instance is watched before the next replica is updated
	// SharesSafely is set if several instances can use the service's mounts at once, because each mount is read-only or is marked share_safe.
	SharesSafely bool
}

// swarmKeys are the keys of deploy that only Docker Swarm honours.
var swarmKeys = []string{"mode", "placement", "update_config", "endpoint_mode"}

// isForSwarm guesses whether the files were written for Docker Swarm. Swarm's variable templates and DNS names only apply if they were.
func (r *reader) isForSwarm() bool {
	for name, config := range r.project.Services {
		deploy := asMap(asMap(asMap(r.rawProject["services"])[name])["deploy"])
		if config.GetScale() > 1 || slices.ContainsFunc(swarmKeys, func(key string) bool { return deploy[key] != nil }) {
			return true
		}
	}
	return len(r.overlayNetworks()) > 0
}

// overlayNetworks returns the keys of the networks with the driver overlay.
func (r *reader) overlayNetworks() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.project.Networks)), func(key string) bool { return r.project.Networks[key].Driver != "overlay" })
}

// allUnencrypted reports whether all networks with the given keys disable the encryption of traffic between nodes.
func (r *reader) allUnencrypted(keys []string) bool {
	return !slices.ContainsFunc(keys, func(key string) bool {
		return !strings.EqualFold(r.project.Networks[key].DriverOpts["encrypted"], "false")
	})
}

// readDeploy converts the key deploy, except for resources, restart_policy and labels, which are read elsewhere.
func (c *converter) readDeploy() {
	name := c.config.Name
	c.Deploy.Pooled = c.App.Replicas > 1

	d := c.config.Deploy
	if d == nil {
		return
	}
	written := asMap(c.rawKeys["deploy"])
	c.noteIgnoredExcept(name, "deploy.", written, append([]string{"replicas", "resources", "restart_policy", "rollback_config", "labels"}, swarmKeys...)...)
	switch d.Mode {
	case "", "replicated":
	case "global":
		if c.App.Replicas > 1 || c.config.ContainerName != "" {
			c.reject("deploy", "mode is global, so it can have neither replicas nor container_name")
		}
		c.Deploy.Global = true
	default:
		c.noteIgnored("deploy.mode", "a job is a service that another one awaits with service_completed_successfully")
	}
	if d.EndpointMode != "" && d.EndpointMode != "dnsrr" {
		c.noteIgnored("deploy.endpoint_mode", "there is no virtual address, so its name has the addresses of all replicas")
	}
	if d.RollbackConfig != nil {
		c.noteIgnored("deploy.rollback_config", "a rollback returns one replica after the other")
	}

	c.readPlacement(d.Placement, written["placement"])
	if d.UpdateConfig != nil {
		c.readUpdateConfig(*d.UpdateConfig, written["update_config"])
	}
	c.Deploy.Pooled = c.Deploy.Pooled || c.Deploy.Global || c.Deploy.StartsFirst // these can have several instances at once too
}

// readPlacement converts deploy.placement. written is the same section in untyped form.
func (c *converter) readPlacement(p types.Placement, written any) {
	c.noteIgnoredExcept(c.config.Name, "deploy.placement.", written, "constraints", "max_replicas_per_node")
	c.Deploy.MaxPerNode = int(min(p.MaxReplicas, MaxReplicas))
	for _, text := range p.Constraints {
		constraint, err := placement.ParseConstraint(text)
		if err != nil { // don't reject it here: on a single node, constraints have no effect and were always accepted
			at := c.locate("services." + c.config.Name + ".deploy")
			c.Unplaceable = errors.Join(c.Unplaceable, &Error{at, fmt.Sprintf("service %q: %s", c.config.Name, err)})
		}
		c.Deploy.Constraints = append(c.Deploy.Constraints, constraint)
	}
}

// readUpdateConfig converts deploy.update_config, which only has an effect with order: start-first.
func (c *converter) readUpdateConfig(u types.UpdateConfig, written any) {
	if u.Order != "start-first" {
		c.noteIgnored("deploy.update_config", "only order: start-first replaces the replicas one by one")
		return
	}
	if c.UsesOverlay { // the stack has the argument uplink, which is unrelated to the Compose driver overlay
		c.noteIgnored("deploy.update_config", "with uplink, a service has one address")
		return
	}
	c.noteIgnoredExcept(c.config.Name, "deploy.update_config.", written, "order", "parallelism", "delay", "monitor", "failure_action")
	if u.FailureAction != "" && u.FailureAction != "rollback" {
		c.noteIgnored("deploy.update_config.failure_action", "a failure always rolls back")
	}

	c.Deploy.StartsFirst = true
	c.Deploy.Pause = min(time.Duration(max(u.Delay, u.Monitor)), time.Hour)
	c.Deploy.Parallelism = 1
	if u.Parallelism != nil { // 0 means all
		c.Deploy.Parallelism = cmp.Or(int(min(*u.Parallelism, MaxReplicas)), MaxReplicas)
	}
}

// readTemplates enables the expansion of Swarm templates such as {{.Node.Hostname}} in environment variables. It must run after readEnvironment.
func (c *converter) readTemplates() {
	if c.isForSwarm() && slices.ContainsFunc(slices.Collect(maps.Values(c.App.Environment)), app.HasTemplate) {
		c.App.Container.Options.Templates = true
	}
}

// checkReplicaWrites rejects a service whose replicas would write to the same volume or folder, unless the user has allowed that with share_safe. It also
// sets Deploy.SharesSafely, and marks the volumes of a service with several replicas as shared.
func (c *converter) checkReplicaWrites() {
	const advice = "Run one replica, or say why the software allows that: "
	name := c.config.Name
	serviceReason := c.Overrides[name].ShareSafe
	isWritableExternal := func(v renderer.Volume) bool { return !v.ReadOnly && v.Common == nil } // only the stack's own volumes have Common
	writesOutside := app.HasDataDisk(c.App.Devices) || len(c.App.Container.Options.WrittenShares()) > 0 ||
		slices.ContainsFunc(c.App.Volumes, isWritableExternal)
	// The first volume of the stack that the service writes to without share_safe, or -1.
	unsafeIndex := slices.IndexFunc(c.App.Volumes, func(v renderer.Volume) bool {
		return !v.ReadOnly && v.Common != nil && c.WhyShareSafe(name, v.Common.Key) == ""
	})

	c.Deploy.SharesSafely = unsafeIndex < 0 && (!writesOutside || serviceReason != "")
	switch {
	case c.App.Replicas <= 1, c.Deploy.SharesSafely:
	case unsafeIndex >= 0:
		key := c.App.Volumes[unsafeIndex].Common.Key
		c.reject("volumes", "several replicas would write to the volume %s. "+advice+`volumes = { %[1]q = { share_safe = "…" } }`,
			cmp.Or(c.volumeFolders[key], key))
	default:
		c.reject("volumes", "several replicas would write to the same volume or folder. "+advice+`overrides = { %q = { share_safe = "…" } }`, name)
	}

	if c.App.Replicas > 1 || c.Deploy.Global {
		c.shareVolumes(writesOutside)
	}
}

// shareVolumes marks the service's volumes as shared by all replicas, and records why that is safe. writesOutside is set if the service writes to
// storage other than the stack's own volumes.
func (c *converter) shareVolumes(writesOutside bool) {
	const onlyReads = "it only reads"
	writes := writesOutside || slices.ContainsFunc(c.App.Volumes, func(v renderer.Volume) bool { return !v.ReadOnly })
	for n, v := range c.App.Volumes {
		reason := c.Overrides[c.config.Name].ShareSafe
		if v.Common != nil {
			reason = c.WhyShareSafe(c.config.Name, v.Common.Key)
		}
		// If all mounts are safe to share, a volume without a share_safe reason must be read-only.
		if !writes || (reason == "" && c.Deploy.SharesSafely) {
			reason = onlyReads
		}

		c.App.Volumes[n].Shared = true
		c.App.Volumes[n].ShareSafe = reason
	}
}
