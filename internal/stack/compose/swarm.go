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

// This file reads the keys of deploy that are about nodes, replicas and updates.

// Deploy is how a service uses its replicas.
type Deploy struct {
	placement.Rules
	Pooled      bool          // its names resolve to all its replicas
	StartsFirst bool          // a new instance starts beside the old one, if it can
	Parallelism int           // with StartsFirst
	Pause       time.Duration // with StartsFirst: how long a new instance is watched before the next replica
	// SharesSafely is set if several instances can have its mounts: they are read-only, or Override.ShareSafe says why.
	SharesSafely bool
}

// swarmKeys are the keys of deploy that only Docker Swarm honours.
var swarmKeys = []string{"mode", "placement", "update_config", "endpoint_mode"}

// isForSwarm reports whether the files are written for Docker Swarm. Only then do its templates and its names count.
func (r *reader) isForSwarm() bool {
	for name, config := range r.project.Services {
		deploy := object(object(object(r.model["services"])[name])["deploy"])
		if config.GetScale() > 1 || slices.ContainsFunc(swarmKeys, func(key string) bool { return deploy[key] != nil }) {
			return true
		}
	}
	return len(r.overlays()) > 0
}

// overlays returns the keys of the networks with the driver overlay.
func (r *reader) overlays() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.project.Networks)), func(key string) bool { return r.project.Networks[key].Driver != "overlay" })
}

// isPlain reports whether all of some networks turn the encryption between nodes off.
func (r *reader) isPlain(keys []string) bool {
	return !slices.ContainsFunc(keys, func(key string) bool {
		return !strings.EqualFold(r.project.Networks[key].DriverOpts["encrypted"], "false")
	})
}

func (c *converter) readDeploy() {
	name := c.config.Name
	if c.App.Replicas > 1 {
		c.Deploy.Pooled = c.honours(SwarmLevel, name, "the name for all replicas")
	}
	d := c.config.Deploy
	if d == nil {
		return
	}
	written := object(c.written["deploy"])
	c.ignoreOthers(name, "deploy.", written, append([]string{"replicas", "resources", "restart_policy", "rollback_config", "labels"}, swarmKeys...)...)
	switch d.Mode {
	case "", "replicated":
	case "global":
		if c.App.Replicas > 1 || c.config.ContainerName != "" {
			c.reject("deploy", "mode is global, so it can have neither replicas nor container_name")
		}
		c.Deploy.Global = c.honours(SwarmLevel, name, "deploy.mode")
	default:
		c.ignore("deploy.mode", "a job is a service that another one awaits with service_completed_successfully")
	}
	if d.EndpointMode != "" && d.EndpointMode != "dnsrr" {
		c.ignore("deploy.endpoint_mode", "there is no virtual address, so its name has the addresses of all replicas")
	}
	if d.RollbackConfig != nil {
		c.ignore("deploy.rollback_config", "a rollback returns one replica after the other")
	}
	c.readPlacement(d.Placement, written["placement"])
	if d.UpdateConfig != nil {
		c.readUpdateConfig(*d.UpdateConfig, written["update_config"])
	}
	c.Deploy.Pooled = c.Deploy.Pooled || c.Deploy.Global || c.Deploy.StartsFirst
}

func (c *converter) readPlacement(p types.Placement, written any) {
	c.ignoreOthers(c.config.Name, "deploy.placement.", written, "constraints", "max_replicas_per_node")
	c.Deploy.MaxPerNode = int(min(p.MaxReplicas, MaxReplicas))
	for _, text := range p.Constraints {
		constraint, err := placement.ParseConstraint(text)
		if err != nil { // it was no error on one node, where it has no effect
			at := c.where("services." + c.config.Name + ".deploy")
			c.Unplaceable = errors.Join(c.Unplaceable, &Error{at, fmt.Sprintf("service %q: %s", c.config.Name, err)})
		}
		c.Deploy.Constraints = append(c.Deploy.Constraints, constraint)
	}
}

func (c *converter) readUpdateConfig(u types.UpdateConfig, written any) {
	if u.Order != "start-first" {
		c.ignore("deploy.update_config", "only order: start-first replaces the replicas one by one")
		return
	}
	if c.Overlay {
		c.ignore("deploy.update_config", "with uplink, a service has one address")
		return
	}
	c.ignoreOthers(c.config.Name, "deploy.update_config.", written, "order", "parallelism", "delay", "monitor", "failure_action")
	if u.FailureAction != "" && u.FailureAction != "rollback" {
		c.ignore("deploy.update_config.failure_action", "a failure always rolls back")
	}
	c.Deploy.StartsFirst = c.honours(SwarmLevel, c.config.Name, "deploy.update_config")
	c.Deploy.Pause = min(time.Duration(max(u.Delay, u.Monitor)), time.Hour)
	c.Deploy.Parallelism = 1
	if u.Parallelism != nil { // 0 means all
		c.Deploy.Parallelism = cmp.Or(int(min(*u.Parallelism, MaxReplicas)), MaxReplicas)
	}
}

// readTemplates follows readEnvironment.
func (c *converter) readTemplates() {
	if c.isForSwarm() && slices.ContainsFunc(slices.Collect(maps.Values(c.App.Environment)), app.HasTemplate) {
		c.App.Container.Options.Templates = c.honours(SwarmLevel, c.config.Name, "the templates")
	}
}

// readSharedMounts refuses replicas that would write to the same place, unless the user says why they may.
func (c *converter) readSharedMounts() {
	const advice = "Run one replica, or say why the software allows that: "
	name := c.config.Name
	ofService := c.Overrides[name].ShareSafe
	isExternal := func(v renderer.Volume) bool { return !v.ReadOnly && v.Common == nil }
	writesOutside := app.HasDataDisk(c.App.Devices) || len(c.App.Container.Options.WrittenShares()) > 0 || slices.ContainsFunc(c.App.Volumes, isExternal)
	unsafe := slices.IndexFunc(c.App.Volumes, func(v renderer.Volume) bool {
		return !v.ReadOnly && v.Common != nil && c.WhyShareSafe(name, v.Common.Key) == ""
	})

	c.Deploy.SharesSafely = unsafe < 0 && (!writesOutside || ofService != "")
	switch {
	case c.App.Replicas <= 1, c.Deploy.SharesSafely:
	case unsafe >= 0:
		key := c.App.Volumes[unsafe].Common.Key
		c.reject("volumes", "several replicas would write to the volume %s. "+advice+`volumes = { %[1]q = { share_safe = "…" } }`,
			cmp.Or(c.relative[key], key))
	default:
		c.reject("volumes", "several replicas would write to the same volume or folder. "+advice+`overrides = { %q = { share_safe = "…" } }`, name)
	}

	if c.App.Replicas > 1 || c.Deploy.Global {
		c.shareVolumes(writesOutside)
	}
}

// shareVolumes gives all replicas the same volumes.
func (c *converter) shareVolumes(writesOutside bool) {
	const onlyReads = "it only reads"
	writes := writesOutside || slices.ContainsFunc(c.App.Volumes, func(v renderer.Volume) bool { return !v.ReadOnly })
	for n, v := range c.App.Volumes {
		reason := c.Overrides[c.config.Name].ShareSafe
		if v.Common != nil {
			reason = c.WhyShareSafe(c.config.Name, v.Common.Key)
		}
		if !writes || (reason == "" && c.Deploy.SharesSafely) {
			reason = onlyReads
		}

		c.App.Volumes[n].Shared = true
		c.App.Volumes[n].ShareSafe = reason
	}
}
