// Package container makes the instance of a container image run as the image says: its command, stop signal, user and environment.
// It adds settings to new instances only. None of them is part of a hash.
package container

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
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

// Inputs are the facts of an apply from which its containers are prepared.
type Inputs struct {
	Site  site.Site
	App   renderer.App
	Plan  plan.Plan
	Image image.Image
	Run   string // ID of the apply

	HasClients bool // see plan.DesiredState.HasClients
	WithoutLog bool // see package logs
}

// Setup has all that is needed to configure the new containers of an apply. A nil Setup changes nothing.
type Setup struct {
	Inputs
	first    plan.Task       // the first task that creates an instance
	specs    []renderer.Spec // of the new instances; they have the same user
	networks networks
	process  process
	account  *launcher.Account // the user whom the specs name; nil if they have no user, or a numeric one
	launcher string            // the program; empty if there is none for the image

	lanIsBridge bool
	server      []string // see launcher.Settings
	formerDNS   []netip.Addr
}

// Prepare reads the image and the networks, and leaves nothing on the server. It returns nil if the plan creates no instance of a container
// image. The error is inventory.ErrRefused if the image can't run as the App says.
func Prepare(ctx context.Context, server Incus, instances *instance.Client, q Inputs) (*Setup, error) {
	tasks := slices.DeleteFunc(slices.Clone(q.Plan.Tasks), func(t plan.Task) bool { return !t.Creates() })
	if !q.Image.Container || len(tasks) == 0 {
		return nil, nil
	}
	s := &Setup{Inputs: q, first: tasks[0], launcher: binary.For(q.Image.Architecture)}
	for _, t := range tasks {
		s.specs = append(s.specs, q.Plan.Rendered[t.Replica.Key].Spec)
	}
	var err error
	s.networks, err = readNetworks(ctx, server, devicesOf(q.Site, s.specs...))
	if err != nil {
		return nil, err
	}
	if s.usesDockerDNS(s.specs[0]) {
		s.formerDNS, err = readFormerDNS(ctx, server, q.Plan.Tasks)
		if err != nil {
			return nil, err
		}
	}
	s.lanIsBridge = lanIsBridge(ctx, server, s.specs[0])
	if s.specs[0].Container.Options.Network.LAN != nil && !s.lanIsBridge {
		s.server = s.readServer(ctx, instances)
	}
	s.process, err = readProcess(ctx, server, q.Image)
	if err != nil {
		instances.Log(ctx, "could not read the configuration of the image from the server", map[string]any{"error": err.Error()})
	}
	if q.Image.Reused {
		if err := s.correctProcess(ctx, instances); err != nil {
			return nil, err
		}
	}
	for _, spec := range s.specs {
		if err := s.check(spec); err != nil {
			return nil, fmt.Errorf("%w: %w", inventory.ErrRefused, err)
		}
	}
	if err := s.inspect(ctx, instances); err != nil {
		return nil, err
	}
	return s, nil
}

// Configure adds the settings of a container to the configuration and the devices of a new instance.
func (s *Setup) Configure(spec renderer.Spec, config map[string]string, devices map[string]map[string]string) {
	if s == nil {
		return
	}
	own := renderer.Container{User: s.Owner(spec), WorkingDir: spec.Container.WorkingDir}
	if spec.Container.ChangesCommand() {
		own.Command = s.arguments(spec)
	}
	for key, value := range own.Config() {
		config[key] = cmp.Or(spec.Config[key], value)
	}
	if s.Image.Reused {
		s.correctKeys(spec, config)
	}
	for name, value := range spec.Hidden {
		if incusPasses(value) {
			config["environment."+name] = value
		}
	}
	if addsDockerEnv(s.App) {
		config[app.KeyDockerEnv] = "true"
	}
	lines := s.launch(spec, config)
	if AllowsLowLevel(s.Site) {
		config[renderer.SignalKey] = renderer.RawLXC(s.signal(spec), s.App.Container.StopSignal != "", lines,
			fromProfiles(s.Site, renderer.SignalKey), spec.Config[renderer.SignalKey])
	}
	if keepsLog := AllowsLowLevel(s.Site) && len(lines) > 0 && !s.WithoutLog && !app.IsAgent(config); keepsLog {
		logs.Attach(s.Site, config, devices, s.build())
	}
	s.showAdopted(devices)
	connectDocker(spec.Container.Options.Docker, devices)
	s.networks.turnOffIPv6(config, devices)
	s.fitLAN(devices)
	leaveToLauncher(config, devices)
}

// showAdopted adds an app.AdoptedDevice for each volume that has taken the place of a folder.
func (s *Setup) showAdopted(devices map[string]map[string]string) {
	for _, v := range s.App.Volumes {
		if v.Common != nil && v.Common.Folder != "" && v.Name == v.Common.Key && AllowsLowLevel(s.Site) { // once for each volume
			name, device := app.AdoptedDevice(v.Common.Folder, v.Common.Name(), v.Name)
			devices[name] = device
		}
	}
}

// connectDocker adds the device for Docker's socket. Unlike a device of the user, it ties the service to no node.
func connectDocker(d launcher.Docker, devices map[string]map[string]string) {
	if d.Server == "" {
		return
	}
	devices["docker.sock"] = map[string]string{
		"type": "proxy", "bind": "instance", "listen": "unix:" + launcher.DockerSocket, "connect": "unix:" + d.Server, "mode": "0666",
		app.KeyPartOf: "root",
	}
}

// build names the image in a log: its version or else its tag, and the beginning of its digest.
func (s *Setup) build() string {
	name, _, _ := strings.Cut(path.Base(s.App.Image), "@")
	text := cmp.Or(s.Image.Version, name[strings.LastIndex(name, ":")+1:])
	if _, digest, known := strings.Cut(s.Image.Tags()[app.KeyDigest], ":"); known {
		return fmt.Sprintf("%s@%.12s", text, digest)
	}
	return text
}

// Idle changes the configuration of a new instance so that it starts none of the image's software. LXC's init then reaps the processes
// that commands leave behind.
func (s *Setup) Idle(spec renderer.Spec, config map[string]string) {
	if s == nil {
		return
	}
	spec.Container = renderer.Container{Command: []string{"/bin/sleep", "365d"}, WorkingDir: "/", User: spec.Container.User}
	plain := *s
	plain.launcher = ""
	plain.Configure(spec, config, map[string]map[string]string{})
	delete(config, launcher.Key)
	maps.Copy(config, renderer.Container{Command: spec.Container.Command, WorkingDir: "/"}.Config()) // also if the argument config sets them
	delete(config, app.KeyNICs)
}
