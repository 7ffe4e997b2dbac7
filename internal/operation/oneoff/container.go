// Package oneoff starts the temporary container of `homelabops run`. It is a copy of an instance, so it has the same image, variables, files and secrets
// without Terraform, and it works while the original is stopped or keeps crashing. It mounts the original's volumes, but takes neither its names nor its
// addresses and ports.
//
// The container is ephemeral, and its launcher exits when the command has ended or its client is gone. Incus then deletes it.
package oneoff

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Container is a running one-off container.
type Container struct {
	Name     string
	Settings launcher.Settings

	instances *instance.Client
}

// Of returns the value of app.KeyOneOff for the copies of an instance.
func Of(original incus.Instance) app.OneOff {
	if stack := app.StackOf(original.Config); stack != "" {
		return app.OneOff{Stack: stack, Service: original.Config[app.KeyService]}
	}
	return app.OneOff{App: original.Config[app.KeyApp]}
}

// Start creates and starts a copy of an instance that has a launcher. The caller must hold the lock of the stack or App until Start returns.
func Start(ctx context.Context, instances *instance.Client, original incus.Instance) (*Container, error) {
	c := &Container{Name: app.OneOffPrefix + strings.ToLower(rand.Text()[:8]), Settings: settingsOf(original), instances: instances}
	post := postOf(original, c.Name, c.Settings)
	post.Start = c.Settings.RunsOneOffs // a single request, so that a kill can't leave the container stopped

	node := original.Location
	if node == "none" { // a standalone server
		node = ""
	}
	creation, err := instances.Create(ctx, node, post, instances.Clock.Now().Add(retry.OperationTimeout))
	if err == nil && !post.Start {
		program, _ := container.CurrentLauncher(&original)
		if err = instances.PushFile(ctx, c.Name, program); err == nil {
			err = instances.Start(ctx, c.Name)
		}
	}
	if err == nil {
		return c, nil
	}

	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	return nil, errors.Join(fmt.Errorf("could not start a copy of %s: %w", original.Name, err),
		instances.Await(ctx, c.Name, creation), instances.Discard(ctx, c.Name))
}

// Remove waits until the container has ended its processes and is gone, even if ctx is cancelled. It deletes a container that takes too long, or whose
// command has never begun.
func (c *Container) Remove(ctx context.Context, hasBegun bool) error {
	grace := time.Duration(c.Settings.StopSeconds)*time.Second + 10*time.Second
	ctx, stop := retry.Detached(ctx, grace+retry.CleanupTimeout)
	defer stop()

	clock := c.instances.Clock
	for end := clock.Now().Add(grace); hasBegun && clock.Now().Before(end) && clock.Sleep(ctx, 50*time.Millisecond) == nil; {
		if _, _, err := c.instances.Incus.GetInstance(ctx, c.Name); errors.Is(err, incus.ErrNotFound) {
			return nil
		}
	}
	return c.instances.Discard(ctx, c.Name)
}

// settingsOf returns the launcher's settings in the copy of an instance.
func settingsOf(original incus.Instance) launcher.Settings {
	s, _ := launcher.Parse(original.Config[launcher.Key])
	image := app.UnpackImageConfig(original.Config[app.KeyImageConfig])
	if !s.RunsOneOffs { // the instance is from a release that didn't record this
		s.EntrypointWords = image.EntrypointWordsIn(s.Command)
	}

	s.IsOneOff, s.Job = true, nil
	s.User = cmp.Or(s.User, cmp.Or(original.Config["oci.uid"], "0")+":"+cmp.Or(original.Config["oci.gid"], "0"))
	s.StopSignal = cmp.Or(s.HaltSignal, s.StopSignal, "SIGTERM")
	seconds, _ := strconv.Atoi(original.Config[app.KeyStopTimeout])
	s.StopSeconds = cmp.Or(seconds, int(retry.StopTimeout.Seconds()))
	s.Network.Lends = ""
	return s
}

// postOf returns the request that copies an instance. Incus copies each key and device that the request doesn't set.
func postOf(original incus.Instance, name string, settings launcher.Settings) incus.InstancesPost {
	config := map[string]string{}
	for key := range original.Config { // without the provider's tags, the copy is no part of an App
		if app.IsReservedKey(key) && key != launcher.HoldKey {
			config[key] = ""
		}
	}
	maps.Copy(config, map[string]string{
		app.KeyOneOff: Of(original).Tag(), launcher.Key: settings.Text(), inventory.BootKey: inventory.NoBoot,
		"security.protection.delete": "false", "volatile.container.oci": "true",
		"oci.uid": "0", "oci.gid": "0", // the launcher switches to the user
	})
	for key, off := range map[string]string{renderer.RestartKey: "false", "snapshots.schedule": "@never"} {
		if original.ExpandedConfig[key] != "" {
			config[key] = off
		}
	}
	if lines := original.Config[renderer.RawLXCKey]; lines != "" {
		config[renderer.RawLXCKey] = withoutServiceHooks(lines)
	}

	return incus.InstancesPost{
		Name: name, Type: original.Type,
		// Without AllowInconsistent, Incus freezes the original in some pools.
		Source: incus.InstanceSource{Type: "copy", Source: original.Name, InstanceOnly: true, AllowInconsistent: true},
		InstancePut: incus.InstancePut{
			Config: config, Devices: devicesOf(original.ExpandedDevices), Profiles: original.Profiles, Ephemeral: true,
			Description: "temporary container of homelabops run " + Of(original).String(),
		},
	}
}

// withoutServiceHooks removes the lines of raw.lxc for the log, the published ports, the control ports and `restart: on-failure`.
func withoutServiceHooks(raw string) string {
	raw, _ = renderer.CutPortFilter(logs.Without(raw))
	return strings.Join(slices.DeleteFunc(strings.Split(raw, "\n"), func(line string) bool {
		return strings.HasPrefix(line, "lxc.hook.") && (strings.Contains(line, launcher.NATCleaner) || strings.Contains(line, launcher.Completed))
	}), "\n")
}

// devicesOf returns the devices that differ in the copy: it has no log, listens on no port of the server, and gets addresses of its own.
func devicesOf(original map[string]map[string]string) map[string]map[string]string {
	changed := map[string]map[string]string{}
	for name, device := range original {
		isNIC := device["type"] == "nic"
		isOnBridge := device["network"] != "" || device["nictype"] == "bridged"
		listensOnServer := device["type"] == "proxy" && !slices.Contains([]string{"instance", "container", "guest"}, device["bind"])
		switch {
		case name == app.LogDevice, listensOnServer, isNIC && (name == launcher.LANDevice || (name != "eth0" && !isOnBridge)):
			changed[name] = map[string]string{"type": "none"}
		case isNIC:
			changed[name] = maps.Clone(device)
			maps.DeleteFunc(changed[name], func(key, value string) bool {
				isAddress := strings.HasPrefix(key, "ipv4.") || strings.HasPrefix(key, "ipv6.")
				return key == "hwaddr" || key == "host_name" || (isAddress && value != "none")
			})
		}
	}
	return changed
}
