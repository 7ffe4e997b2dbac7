package rollout

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// prepareContainer adds the settings for an OCI container to a new instance's config and devices.
func (r *run) prepareContainer(spec renderer.Spec, config map[string]string, devices map[string]map[string]string) {
	settings := spec.Container.Config()
	delete(settings, renderer.SignalKey)
	maps.DeleteFunc(settings, func(key, _ string) bool { return renderer.IsContainerKey(key) && spec.Config[key] != "" }) // set in config
	maps.Copy(config, settings)
	if r.lowLevel {
		fromProfiles := ""
		for _, profile := range r.site.Profiles { // later profiles override earlier ones
			fromProfiles = cmp.Or(profile.Config[renderer.SignalKey], fromProfiles)
		}
		chosen := r.want.App.Container.StopSignal != ""
		config[renderer.SignalKey] = renderer.RawLXC(spec.Container.StopSignal, chosen, fromProfiles, config[renderer.SignalKey])
	}
	// On networks without IPv6, Incus 7.0 waits 5 seconds for DHCPv6 at each start, unless the device has ipv6.address = none.
	var copies []string
	for name, nic := range r.nicsWithoutIPv6 {
		if devices[name] == nil {
			devices[name] = maps.Clone(nic)
			copies = append(copies, name)
		}
		if _, given := devices[name]["ipv6.address"]; !given {
			devices[name]["ipv6.address"] = "none"
		}
	}
	if len(copies) > 0 {
		slices.Sort(copies)
		config[app.KeyNICs] = strings.Join(copies, ",")
	}
}

// createInstance creates an instance. If the server refuses the ipv6.address = none that prepareContainer has added, as releases before
// 7.0.2 do, it tries again without. No API extension tells the releases apart.
func createInstance(ctx context.Context, c *instance.Client, node string, post incus.InstancesPost, rep *replica) (*instance.Creation, error) {
	creation, err := c.Create(ctx, node, post, rep.deadline)
	if err == nil || !strings.Contains(err.Error(), `Cannot specify "ipv6.address"`) {
		return creation, err
	}
	post.Devices, post.Config = devices(rep), maps.Clone(post.Config)
	delete(post.Config, app.KeyNICs)
	return c.Create(ctx, node, post, rep.deadline)
}

// giveSecretsToUser makes the container's user the owner of the secret files, unless secrets_uid is set.
func (r *run) giveSecretsToUser(ctx context.Context, instance string, files []renderer.File) error {
	isSecret := renderer.IsUserSecret
	if !r.image.Container || r.want.App.SecretsUID != 0 || !slices.ContainsFunc(files, isSecret) {
		return nil
	}
	raw, _, err := r.Incus.GetInstance(ctx, instance)
	if err != nil {
		return fmt.Errorf("could not find out which user instance %s runs as: %w", instance, err)
	}
	uid, _ := strconv.Atoi(raw.Config["oci.uid"]) // unset for root
	for n := range files {
		if isSecret(files[n]) {
			files[n].UID = uid
		}
	}
	return nil
}

// readLowLevel records whether the project allows low-level settings, which the stop signal requires. Without a stop signal, Incus 7.0
// kills the software one second after asking it to stop.
func (r *run) readLowLevel(ctx context.Context) error {
	name := cmp.Or(r.reader().Project(), "default")
	project, err := r.Incus.GetProject(ctx, name)
	if err != nil {
		return fmt.Errorf("could not read project %s: %w", name, err)
	}
	r.lowLevel = project.Config["restricted"] != "true" || project.Config["restricted.containers.lowlevel"] == "allow"
	if !r.lowLevel {
		r.warn("Short stop timeout", "project %s does not allow low-level settings, so Incus kills instances one second after it has asked them to stop, "+
			"regardless of stop_signal and stop_timeout. Software that needs more time to save its data can lose data. "+
			"To avoid this, set restricted.containers.lowlevel = allow on the project.", name)
	}
	return nil
}

// findNICsWithoutIPv6 finds the network devices, in the App and its profiles, that connect to a bridge without IPv6.
func (r *run) findNICsWithoutIPv6(ctx context.Context) error {
	nics := map[string]map[string]string{}
	for _, profile := range r.site.Profiles { // later profiles override earlier ones
		maps.Copy(nics, profile.Devices)
	}
	for _, want := range r.plan.Rendered {
		maps.Copy(nics, want.Spec.Devices)
	}
	r.nicsWithoutIPv6 = map[string]map[string]string{}
	for name, nic := range nics {
		if nic["type"] != "nic" || nic["network"] == "" {
			continue
		}
		network, err := r.Incus.GetNetwork(ctx, nic["network"])
		if err != nil {
			return fmt.Errorf("could not read network %s: %w", nic["network"], err)
		}
		if network.Type == "bridge" && network.Config["ipv6.address"] == "none" {
			r.nicsWithoutIPv6[name] = nic
		}
	}
	return nil
}

// consoleTries limits the attempts to read an instance's console log. Incus 7.0 rejects the request while the instance is stopping.
const consoleTries = 5

// terminalCodes matches carriage returns, and the escape sequences for colors and cursor movements.
var terminalCodes = regexp.MustCompile(`\r|\x1b\[[0-?]*[ -/]*[@-~]`)

// lastOutput returns the last lines of a new instance's console, or of its cloud-init log if it uses cloud-init. These lines often show
// why the software failed, and are lost when the instance is deleted.
func (r *run) lastOutput(ctx context.Context, instance string) string {
	read := r.Incus.GetInstanceConsole
	switch rep := r.replicaOfNew(instance); {
	case r.image.Container:
	case rep == nil || rep.stage < started:
		return ""
	case rep.next.UsesCloudInit():
		read = func(ctx context.Context, instance string) (string, error) {
			text, _, err := r.instances.ReadFile(ctx, instance, "/var/log/cloud-init-output.log")
			return text, err
		}
	}
	if instance == "" {
		return ""
	}
	ctx, stop := context.WithTimeout(ctx, retry.CheckLimit)
	defer stop()
	output, err := read(ctx, instance)
	for try := 1; err != nil && try < consoleTries && r.Clock.Sleep(ctx, retry.BusyPause) == nil; try++ {
		output, err = read(ctx, instance)
	}
	if err != nil {
		r.log(ctx, "could not read the output of an instance", map[string]any{"instance": instance, "error": err.Error()})
		return ""
	}
	const lines = 10
	all := strings.Split(strings.TrimSpace(terminalCodes.ReplaceAllString(strings.ToValidUTF8(output, "�"), "")), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// keepWithoutIPv6 preserves ipv6.address = none on NICs during an update in place, because removing it would interrupt the network.
// It also removes the NICs that the App now defines itself from app.KeyNICs, the list of NICs copied from profiles.
func keepWithoutIPv6(raw *incus.Instance, config map[string]string, devices map[string]map[string]string) {
	copies := strings.Split(config[app.KeyNICs], ",")
	for name, device := range devices {
		if _, given := device["ipv6.address"]; !given && device["type"] == "nic" && raw.Devices[name]["ipv6.address"] == "none" {
			device["ipv6.address"] = "none"
		}
		copies = slices.DeleteFunc(copies, func(one string) bool { return one == name })
	}
	if config[app.KeyNICs] != "" {
		config[app.KeyNICs] = strings.Join(copies, ",")
	}
}
