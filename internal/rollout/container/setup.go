// Package container configures an Incus instance that is created from an OCI (Docker) image, so that it runs as it would in Docker: with the right
// command, stop signal, user and environment.
//
// Most of that work is done by the launcher, a small program that the provider copies into the container. The launcher starts first, prepares what
// Docker would, and then runs the image's program. Starting it usually takes low-level LXC settings (raw.lxc), which a restricted Incus project may
// forbid. In the code, the key raw.lxc appears as renderer.RawLXCKey, because it also carries the stop signal.
//
// A spec (renderer.Spec) is the desired configuration of one replica. A service is an App that belongs to a stack, that is, to a Compose file.
//
// The package adds settings to new instances only. They are not part of the hashes that a plan compares, so they never cause a replacement.
package container

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// Incus is the part of Incus's API that the package uses.
type Incus interface {
	GetInstance(ctx context.Context, name string) (*incus.Instance, string, error)
	GetNetwork(ctx context.Context, name string) (*incus.Network, error)
	GetImageRuntime(ctx context.Context, fingerprint string) (*incus.ImageRuntime, error)
}

// Inputs holds the facts about an apply that Prepare needs.
type Inputs struct {
	Site    site.Site
	App     renderer.App
	Plan    plan.Plan
	Image   image.Image
	ApplyID string // ID of the apply

	HasClients bool // clients reach the instances through the server's NAT or a proxy; see plan.DesiredState.HasClients
	WithoutLog bool // don't attach a volume for the container's log; see package logs
}

// Setup holds everything that is needed to configure the new containers of an apply. A nil Setup is valid and changes nothing.
type Setup struct {
	Inputs
	firstTask      plan.Task       // the first task that creates an instance
	specs          []renderer.Spec // the specs of the new instances, which all have the same user
	networks       networks
	imageProcess   imageProcess      // the image's defaults for the main process
	namedAccount   *launcher.Account // the user that the specs name; nil if they set no user, or a numeric one
	launcherBinary string            // the launcher's executable; empty if there is none for the image's architecture

	bridgesLAN      bool     // the macvlan device on the LAN becomes a bridged device, because its parent is a bridge
	serverAddresses []string // the server's own addresses, which a container with a macvlan device can reach only through the bridge
}

// Prepare reads the image and the networks that the new containers will use. It may create a temporary instance, but deletes it again. It returns nil if
// the plan creates no instance of a container image, and inventory.ErrRefused if the image can't run as the App is configured.
func Prepare(ctx context.Context, server Incus, instances *instance.Client, inputs Inputs) (*Setup, error) {
	tasks := slices.DeleteFunc(slices.Clone(inputs.Plan.Tasks), func(t plan.Task) bool { return !t.Creates() })
	if !inputs.Image.IsOCI || len(tasks) == 0 {
		return nil, nil
	}

	s := &Setup{Inputs: inputs, firstTask: tasks[0], launcherBinary: binary.For(inputs.Image.Architecture)}
	for _, t := range tasks {
		s.specs = append(s.specs, inputs.Plan.Rendered[t.Replica.Key].Spec)
	}

	var err error
	s.networks, err = readNetworks(ctx, server, expandedDevices(inputs.Site, s.specs...))
	if err != nil {
		return nil, err
	}

	s.bridgesLAN = shouldBridgeLAN(ctx, server, s.specs[0])
	if s.specs[0].Container.Options.Network.LAN != nil && !s.bridgesLAN {
		s.serverAddresses = s.readServerAddresses(ctx, instances)
	}

	s.imageProcess, err = readImageProcess(ctx, server, inputs.Image)
	if err != nil {
		instances.Log(ctx, "could not read the configuration of the image from the server", map[string]any{"error": err.Error()})
	}
	// Incus keeps one copy of all images with identical files, with the settings of the first one. The other images "reuse" that copy.
	if inputs.Image.MayBeOtherBuild {
		if err := s.correctReusedProcess(ctx, instances); err != nil {
			return nil, err
		}
	}

	for _, spec := range s.specs {
		if err := s.validate(spec); err != nil {
			return nil, fmt.Errorf("%w: %w", inventory.ErrRefused, err)
		}
	}
	if err := s.resolveAccount(ctx, instances); err != nil {
		return nil, err
	}
	return s, nil
}

// Configure adds the settings of a container to the configuration and the devices of a new instance.
func (s *Setup) Configure(spec renderer.Spec, config map[string]string, devices map[string]map[string]string) {
	if s == nil {
		return
	}

	// Set the oci.* keys for the user, the working directory and the command, unless the spec has these keys already.
	mainProcess := renderer.Container{User: s.ConfiguredUser(spec), WorkingDir: spec.Container.WorkingDir}
	if spec.Container.ChangesCommand() {
		mainProcess.Command = s.commandLine(spec)
	}
	for key, value := range mainProcess.Config() {
		config[key] = cmp.Or(spec.Config[key], value)
	}
	if s.Image.MayBeOtherBuild { // override the settings that the server's copy has from another image; see Prepare
		s.correctReusedKeys(spec, config)
	}

	for name, value := range spec.Hidden { // the variables with a secret or a line break
		if incusCanPass(value) {
			config["environment."+name] = value
		}
	}
	if addsDockerEnv(s.App) { // record that the provider creates the file /.dockerenv
		config[app.KeyDockerEnv] = "true"
	}

	launcherLines := s.configureLauncher(spec, config)
	if AllowsLowLevel(s.Site) { // the project allows raw.lxc
		userChoseSignal := s.App.Container.StopSignal != ""
		config[renderer.RawLXCKey] = renderer.RawLXC(s.stopSignal(spec), userChoseSignal, launcherLines,
			profileValue(s.Site, renderer.RawLXCKey), spec.Config[renderer.RawLXCKey])
	}
	if keepsLog := AllowsLowLevel(s.Site) && len(launcherLines) > 0 && !s.WithoutLog && !app.IsAgent(config); keepsLog {
		logs.Attach(s.Site, config, devices, s.imageLabel())
	}

	s.addAdoptedFolders(devices)
	addDockerSocket(spec.Container.Options.Docker, devices)
	s.networks.turnOffIPv6(config, devices)
	s.prepareStaticNIC(spec, config, devices)
	s.bridgeLANDevice(devices)
	delegateDeviceWait(config, devices) // the launcher, rather than Incus, waits for required host devices
}

// addAdoptedFolders handles the volumes of a stack that have replaced a folder on the server (adopt_folders). It mounts each original folder read-only,
// so that the provider can still inspect the folder through the instance.
func (s *Setup) addAdoptedFolders(devices map[string]map[string]string) {
	for _, v := range s.App.Volumes {
		replacesFolder := v.Common != nil && v.Common.Folder != ""
		// A volume may have several mounts, but gets only one device: that of the mount which is named after the volume's key.
		if replacesFolder && v.Name == v.Common.Key && AllowsLowLevel(s.Site) {
			name, device := app.AdoptedDevice(v.Common.Folder, v.Common.Name(), v.Name)
			devices[name] = device
		}
	}
}

// addDockerSocket adds the Incus proxy device for Docker's socket, if the service mounts that socket. d.Server is the socket on the server that the device
// connects to. Unlike a device that the user configures, this one does not pin the service to a node. The tag app.KeyPartOf marks it as added by the provider.
func addDockerSocket(d launcher.Docker, devices map[string]map[string]string) {
	if d.Server == "" {
		return
	}
	devices["docker.sock"] = map[string]string{
		"type": "proxy", "bind": "instance", "listen": "unix:" + launcher.DockerSocket, "connect": "unix:" + d.Server, "mode": "0666",
		app.KeyPartOf: "root",
	}
}

// imageLabel identifies the image in the container's log: its version (or else its tag) and the beginning of its digest.
func (s *Setup) imageLabel() string {
	name, _, _ := strings.Cut(path.Base(s.App.Image), "@")
	text := cmp.Or(s.Image.Version, name[strings.LastIndex(name, ":")+1:])
	if _, digest, known := strings.Cut(s.Image.Tags()[app.KeyDigest], ":"); known {
		return fmt.Sprintf("%s@%.12s", text, digest)
	}
	return text
}

// ConfigureIdle changes the configuration of a new instance so that it only sleeps, instead of starting the image's software. The instance runs without the
// launcher, so that LXC's init reaps the processes that executed commands leave behind.
func (s *Setup) ConfigureIdle(spec renderer.Spec, config map[string]string) {
	if s == nil {
		return
	}

	spec.Container = renderer.Container{Command: []string{"/bin/sleep", "365d"}, WorkingDir: "/", User: spec.Container.User}
	withoutLauncher := *s
	withoutLauncher.launcherBinary = ""
	withoutLauncher.Configure(spec, config, map[string]map[string]string{})
	delete(config, launcher.Key)
	maps.Copy(config, renderer.Container{Command: spec.Container.Command, WorkingDir: "/"}.Config()) // overrides the `config` argument too

	// app.KeyNICs lists the NICs that Configure has copied from profiles. Remove it, because Configure got a throwaway map for the devices.
	delete(config, app.KeyNICs)
}
