package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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

// DockerSocket is the desired state of a homelabops_docker_socket: a Unix socket on the server that emulates the Docker API, so that software such as a
// reverse proxy can discover the services of stacks. Each node needs its own agent, because a service can reach only the files of its own node.
//
// An agent is the container that serves the API. Agents of all kinds are described by the types of package backup, so these types appear here although
// no backup is involved.
type DockerSocket struct {
	Engine *rollout.Engine
	Name   string
	App    renderer.App // only the fields that the user configures
}

// read returns the project's instances, and one placement for each online node: the desired settings of its agent, and the agent's
// existing instances.
func (d DockerSocket) read(ctx context.Context) (inventory.Project, []placement, error) {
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

	placements, err := placementsOnNodes(ctx, d.Engine, "docker-socket-"+d.Name, backup.Settings{Name: d.Name}, agents)
	return project, placements, err
}

// Check returns inventory.ErrRefused if the server can't run the agents, or if checkHidden rejects the socket.
func (d DockerSocket) Check(ctx context.Context) error {
	project, placements, err := d.read(ctx)
	return cmp.Or(err, checkAPIAccess(ctx, d.Engine, placements), d.checkHidden(project))
}

// checkHidden rejects a new socket if its API would not list an existing service. The check is skipped if the socket already has an agent (a device
// that listens on it) or a client (a device that connects to it), because an existing socket must remain repairable.
func (d DockerSocket) checkHidden(project inventory.Project) error {
	file := "unix:" + listing.ServerFile(d.Engine.Incus.Project()+"/"+d.Name)
	for _, raw := range project.Instances {
		for _, device := range raw.Devices {
			if device["listen"] == file || device["connect"] == file {
				return nil
			}
		}
	}

	hidden := inventory.HiddenServices(project.Where(isPermanent))
	if len(hidden) == 0 {
		return nil
	}
	return fmt.Errorf("%w: apply the following before you add the socket.\n\n%s", inventory.ErrRefused, strings.Join(hidden, "\n\n"))
}

// Read returns the state of each agent, keyed by instance name, and a warning for each service that the API leaves out.
func (d DockerSocket) Read(ctx context.Context) (states map[string]string, warnings app.Warnings, err error) {
	project, placements, err := d.read(ctx)
	if err != nil {
		return nil, nil, err
	}

	trusted, err := trustedFingerprints(ctx, d.Engine)
	states = map[string]string{}
	for _, p := range placements {
		states[p.settings.Instance] = p.state(trusted)
	}
	for _, why := range inventory.HiddenServices(project.Where(isPermanent)) {
		warnings.Add(listing.HiddenWarning(why))
	}
	return states, warnings, err
}

// isPermanent reports whether an instance is a regular one, rather than a helper container or part of a sandbox.
func isPermanent(raw incus.Instance) bool { return !temporary.IsInstance(raw.Name) }

// Apply creates or replaces the agent on each node, and returns the instance names. Errors contain a *rollout.Failure.
func (d DockerSocket) Apply(ctx context.Context) (instances []string, warnings app.Warnings, err error) {
	locked, ctx, release, err := d.installer().lock(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer release()
	d.Engine = locked.engine

	_, placements, err := d.read(ctx)
	if err = cmp.Or(err, checkAPIAccess(ctx, d.Engine, placements)); err != nil {
		return nil, nil, locked.failure("start its agent", err)
	}

	prepare := func(p placement) (plan.Request, error) {
		want, err := d.prepare(ctx, p)
		return want, locked.failure("start its agent "+p.settings.Instance, err)
	}
	addAdvice := func(p placement, f *rollout.Failure) {
		f.Advice = "Check that Incus answers at " + p.settings.Address + ", and apply again."
	}
	return locked.replace(ctx, placements, prepare, addAdvice)
}

// prepare registers a new client certificate for the Incus API, and returns the request for a new agent. The agent has no network interface, and
// starts before the stacks when the server boots.
func (d DockerSocket) prepare(ctx context.Context, p placement) (plan.Request, error) {
	secrets, err := issueCertificate(ctx, d.Engine, p.settings)
	if err != nil {
		return plan.Request{}, err
	}

	file := listing.ServerFile(p.settings.Project + "/" + d.Name)
	a := d.App
	a.Description = "agent of Docker socket " + d.Name
	a.Config = map[string]string{inventory.StartPriorityKey: "1000", inventory.StopPriorityKey: "-1000"}
	a.Devices = map[string]map[string]string{
		"eth0":              {"type": "none"},
		listing.AgentDevice: {"type": "proxy", "bind": "host", "listen": "unix:" + file, "connect": "unix:" + listing.Address, "mode": "0600"},
	}
	return p.request(a, listing.Program, app.KeyDockerSocket, secrets)
}

// Destroy deletes the agents and their certificates.
func (d DockerSocket) Destroy(ctx context.Context) error {
	_, placements, err := d.read(ctx)
	if err = errors.Join(err, checkAllNodesOnline(ctx, d.Engine)); err != nil {
		return d.installer().failure("delete its agent", err)
	}
	return d.installer().delete(ctx, placements, nil)
}

func (d DockerSocket) installer() installer {
	return installer{engine: d.Engine, kind: "docker-socket", name: d.Name, settingsKey: app.KeyDockerSocket}
}
