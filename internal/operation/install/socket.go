package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// DockerSocket is a homelabops_docker_socket. Each node has an agent, because a service reaches only the files of its own node.
type DockerSocket struct {
	Engine *rollout.Engine
	Name   string
	App    renderer.App // only what the user writes
}

// read returns the project, and the sites on the nodes that are online.
func (d DockerSocket) read(ctx context.Context) (inventory.Project, []site, error) {
	project, err := inventory.ReadProject(ctx, d.Engine.Incus, inventory.NoStates)
	if err != nil {
		return project, nil, err
	}

	var agents backup.Agents
	for _, raw := range project.Instances {
		settings := settingsOf(raw, app.KeyDockerSocket)
		if settings.Name != d.Name {
			continue
		}
		if err := app.CheckFormat("Docker socket "+d.Name, settings.Format); err != nil {
			return project, nil, err
		}
		agents = append(agents, backup.Agent{Instance: raw, Settings: settings})
	}

	sites, err := sitesOnNodes(ctx, d.Engine, "docker-socket-"+d.Name, backup.Settings{Name: d.Name}, agents)
	return project, sites, err
}

// Check returns inventory.ErrRefused if the server can't run the agents.
func (d DockerSocket) Check(ctx context.Context) error {
	project, sites, err := d.read(ctx)
	return cmp.Or(err, checkSites(ctx, d.Engine, sites), d.checkHidden(project))
}

// checkHidden refuses a new socket that would hide a service. A socket that has an agent or a client is not new, and must remain repairable.
func (d DockerSocket) checkHidden(project inventory.Project) error {
	file := "unix:" + listing.ServerFile(d.Engine.Incus.Project()+"/"+d.Name)
	for _, raw := range project.Instances {
		for _, device := range raw.Devices {
			if device["listen"] == file || device["connect"] == file {
				return nil
			}
		}
	}

	hidden := inventory.HiddenServices(project.Where(isLasting))
	if len(hidden) == 0 {
		return nil
	}
	return fmt.Errorf("%w: apply the following before you add the socket.\n\n%s", inventory.ErrRefused, strings.Join(hidden, "\n\n"))
}

// Read returns the state of each agent by its instance, and which services the agents hide.
func (d DockerSocket) Read(ctx context.Context) (states map[string]string, warnings app.Warnings, err error) {
	project, sites, err := d.read(ctx)
	if err != nil {
		return nil, nil, err
	}

	trusted, err := trustedBy(ctx, d.Engine)
	states = map[string]string{}
	for _, s := range sites {
		states[s.settings.Instance] = s.state(trusted)
	}
	for _, why := range inventory.HiddenServices(project.Where(isLasting)) {
		warnings.Add(listing.HiddenWarning(why))
	}
	return states, warnings, err
}

func isLasting(raw incus.Instance) bool { return !temporary.IsInstance(raw.Name) }

// UnlistedStacks warns of the stacks that only an earlier release has applied. Their next plan sees the socket.
func (d DockerSocket) UnlistedStacks(ctx context.Context) app.Warnings {
	project, _ := inventory.ReadProject(ctx, d.Engine.Incus, inventory.NoStates) // Check reports an error
	names := map[string]bool{}
	for _, raw := range project.Instances {
		if _, has := listing.Of(raw.Config); !has && raw.Config[app.KeyService] != "" && isLasting(raw) {
			names[app.OwnerOf(raw.Config)] = true
		}
	}
	if len(names) == 0 {
		return nil
	}
	return app.Warnings{app.Warningf("Apply twice", "the server lacks the labels of these stacks: %s. "+
		"The apply after this one stores them, and restarts nothing. Until then, a proxy that reads the socket has no routes to them.",
		strings.Join(slices.Sorted(maps.Keys(names)), ", "))}
}

// Apply replaces each agent. Errors contain a *rollout.Failure.
func (d DockerSocket) Apply(ctx context.Context) (instances []string, warnings app.Warnings, err error) {
	locked, ctx, release, err := d.installer().lock(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer release()
	d.Engine = locked.engine

	_, sites, err := d.read(ctx)
	if err = cmp.Or(err, checkSites(ctx, d.Engine, sites)); err != nil {
		return nil, nil, locked.failure("start its agent", err)
	}

	prepare := func(s site) (plan.Request, error) {
		want, err := d.prepare(ctx, s)
		return want, locked.failure("start its agent "+s.settings.Instance, err)
	}
	explain := func(s site, f *rollout.Failure) {
		f.Advice = "Check that Incus answers at " + s.settings.Address + ", and apply again."
	}
	return locked.replace(ctx, sites, prepare, explain)
}

// prepare returns the request for a new agent. That has no network, and starts before the stacks.
func (d DockerSocket) prepare(ctx context.Context, s site) (plan.Request, error) {
	secrets, err := trust(ctx, d.Engine, s.settings)
	if err != nil {
		return plan.Request{}, err
	}

	file := listing.ServerFile(s.settings.Project + "/" + d.Name)
	a := d.App
	a.Description = "agent of Docker socket " + d.Name
	a.Config = map[string]string{inventory.StartPriorityKey: "1000", inventory.StopPriorityKey: "-1000"}
	a.Devices = map[string]map[string]string{
		"eth0":              {"type": "none"},
		listing.AgentDevice: {"type": "proxy", "bind": "host", "listen": "unix:" + file, "connect": "unix:" + listing.Address, "mode": "0600"},
	}
	return s.request(a, listing.Program, app.KeyDockerSocket, secrets)
}

// Destroy deletes the agents and their certificates.
func (d DockerSocket) Destroy(ctx context.Context) error {
	_, sites, err := d.read(ctx)
	if err = errors.Join(err, checkOnline(ctx, d.Engine)); err != nil {
		return d.installer().failure("delete its agent", err)
	}
	return d.installer().delete(ctx, sites, nil)
}

func (d DockerSocket) installer() installer {
	return installer{engine: d.Engine, kind: "docker-socket", name: d.Name, tag: app.KeyDockerSocket}
}
