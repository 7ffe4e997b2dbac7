// Package settings builds the Incus configuration and devices that a rollout writes to a new or an updated instance. It sends no requests.
package settings

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/boot"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Candidate describes a new instance. An instance is a candidate until it has passed its health gate and is promoted.
type Candidate struct {
	Name       string // the name at creation; Identity holds the final name
	Identity   app.Identity
	Kind       renderer.Renderer // the App type
	Want       plan.Rendered
	VM         bool
	Old        *inventory.Instance // the instance that the candidate replaces, or nil
	Image      image.Image
	Containers *container.Setup
	Boot       boot.Defaults
	Volumes    []volume.Volume
	Upstreams  inventory.Upstreams
	Term       int64             // sequence number of the App's lock that this apply holds; 0 for none
	Tags       map[string]string // additional tags; empty values are left out
	NoBoot     bool              // the instance must not start when the server boots
	Placement  plan.Placement    // provides the fixed address, and the fence profile that can keep the instance from starting; both optional
}

// Post returns the request that creates the instance.
func (c Candidate) Post() incus.InstancesPost {
	spec := c.Want.Spec
	config, oldConfig := map[string]string{}, map[string]string{}
	if c.Old != nil {
		oldConfig = c.Old.Config
		config = addedUserKeys(oldConfig, c.Want.Previous.Config())
	}
	config = inventory.Patched(config, c.Boot.Keys(spec, oldConfig))
	maps.Copy(config, spec.Config)         // the keys whose change replaces the instance
	maps.Copy(config, spec.InPlace.Config) // the keys that can be updated in place
	maps.Copy(config, plan.IdentityConfig(c.Kind, c.Identity))

	// Want.Cold and Want.InPlace are the hashes of these two kinds of settings, which later plans compare.
	tags := app.Tags{
		App: c.Identity.App, Type: c.Kind.Type().Name, Replica: c.Identity.Replica, Generation: c.Identity.Generation,
		Image: c.Image.Fingerprint, Version: c.Image.Version, Spec: c.Want.Cold, InPlace: c.Want.InPlace, Phase: app.Candidate, Term: c.Term,
	}
	maps.Copy(config, tags.Config())
	maps.Copy(config, c.Image.Tags())
	maps.Copy(config, health.ImageTags(c.Kind, c.Image.Config, c.Image.Fingerprint, c.Old))
	maps.Copy(config, traffic.UpstreamTags(spec.InPlace.Binding, c.Upstreams))
	config = inventory.Patched(config, c.Tags)

	if c.Boot.CanAutorestart { // the server supports automatic restarts
		// Override the user and the profiles until the promotion, because an automatic restart would run a failing version again.
		config[renderer.RestartKey] = "false"
	}
	if c.NoBoot {
		config[inventory.BootKey] = inventory.NoBoot
	}

	devices := Devices(spec, c.Volumes)
	c.Containers.Configure(spec, config, devices)
	address, gateway := c.Placement.Address, c.Containers.StaticGateway()
	if gateway.IsValid() { // an address that the user has configured becomes static too
		address = cmp.Or(address, inventory.FixedAddress(devices))
	}
	if address.IsValid() {
		devices = inventory.WithAddress(devices, address, gateway)
	}
	profiles := spec.Profiles
	if c.Placement.Fence != "" {
		profiles = append(slices.Clone(profiles), c.Placement.Fence)
	}

	source := incus.InstanceSource{Type: "image", Fingerprint: c.Image.Fingerprint}
	if c.Image.Fingerprint == "" { // the instance has no image, and consists only of its configured files
		source.Type = "none"
	}
	instanceType := "container"
	if c.VM {
		instanceType = "virtual-machine"
	}
	return incus.InstancesPost{
		Name: c.Name, Type: instanceType, Source: source,
		InstancePut: incus.InstancePut{Config: config, Devices: devices, Profiles: profiles, Description: spec.InPlace.Description},
	}
}

// Promotion returns the configuration keys that turn a candidate into the active instance. An empty value means that the key is removed. startup is how
// long the candidate took to become healthy.
func Promotion(spec renderer.Spec, defaults boot.Defaults, startup time.Duration) map[string]string {
	config := map[string]string{
		app.KeyPhase: string(app.Active), inventory.BootKey: spec.Config[inventory.BootKey], app.KeyStartup: strconv.Itoa(int(startup.Seconds())),
	}
	if defaults.CanAutorestart { // undo the "false" that Post has set
		config[renderer.RestartKey] = defaults.Restart(spec)
	}
	return config
}

// Devices returns the devices in a spec, with the pool and source of each volume filled in.
func Devices(spec renderer.Spec, volumes []volume.Volume) map[string]map[string]string {
	all := map[string]map[string]string{}
	for name, device := range spec.Devices {
		all[name] = maps.Clone(device)
	}
	for _, v := range volumes {
		if device := all[v.Want.Name]; device != nil {
			device["pool"], device["source"] = v.Pool, v.Want.Source(v.Name)
		}
	}
	return all
}

// addedUserKeys returns the user.* keys in an instance's config that were added outside Terraform. configured holds the keys that Terraform has set.
func addedUserKeys(config, configured map[string]string) map[string]string {
	added := map[string]string{}
	for key, value := range config {
		if _, ours := configured[key]; !ours && strings.HasPrefix(key, "user.") && !app.IsReservedKey(key) {
			added[key] = value
		}
	}
	return added
}
