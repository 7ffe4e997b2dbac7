package install

import (
	"cmp"
	"encoding/json"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/binary"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file builds the request with which the rollout engine deploys an agent: a container that runs one of the provider's own programs, for
// backups, monitoring or the Docker socket. All kinds of agents use the types of package backup for their settings and secrets.

func toJSON[T backup.Settings | backup.Secrets](value T) string {
	encoded, _ := json.Marshal(value) // can't fail for strings and numbers
	return string(encoded)
}

// request returns the request for a backup agent.
func (b Backup) request(p placement, secrets backup.Secrets) (plan.Request, error) {
	secrets.MustExist = p.hasUsedRepository(b.Settings.Repository) // the new agent must find the repository, rather than create it
	secrets.PingURL = b.PingURL
	secrets.Variables, secrets.Files = b.splitSecrets()

	a := b.App
	a.Description = "agent of backup " + b.Settings.Name
	a.Config = map[string]string{app.KeyResumesPaused: "true"} // the agent resumes instances that stay paused for a snapshot for too long
	for _, name := range slices.Sorted(maps.Keys(b.Secrets)) {
		if path.IsAbs(name) { // any other name is that of an environment variable
			a.Files = append(a.Files, renderer.File{Path: name, Content: secretFileContent(b.Secrets[name]), Mode: 0o600, Secret: true})
		}
	}
	return p.request(a, backup.Program, app.KeyAgent, secrets)
}

// hasUsedRepository reports whether the node's current agent is configured for the repository, which must therefore exist already.
func (p placement) hasUsedRepository(repository string) bool {
	active := p.activeAgents()
	return len(active) > 0 && active[0].Settings.Repository == repository
}

// activeAgents returns the agents that have been promoted, leaving out the candidates of an interrupted update.
func (p placement) activeAgents() backup.Agents {
	return slices.DeleteFunc(slices.Clone(p.existingAgents), func(a backup.Agent) bool { return a.Config[app.KeyPhase] != string(app.Active) })
}

// request adds the settings that all kinds of agents share to the App a, and returns the request for it. programPath is the path of the agent's program
// in the instance, and settingsKey is the instance config key that stores the agent's settings.
func (p placement) request(a renderer.App, programPath, settingsKey string, secrets backup.Secrets) (plan.Request, error) {
	program, err := binary.For(p.architecture) // the error is returned at the end
	secrets.Settings.ProgramDigest = program.Digest

	a.Name = p.settings.Instance
	a.Type = generic.Stateless{}.Type().Name
	a.Image = cmp.Or(a.Image, DefaultImage)
	a.Replicas = 1
	a.StableName = true                             // makes the old instance stop before the new one starts
	a.SecretsVersion = secrets.Settings.Certificate // the certificate is always new, which forces a new instance
	a.Container = renderer.Container{Command: []string{programPath, "serve"}, PrefersInit: true}
	a.Health = &renderer.Health{Exec: &renderer.ExecProbe{Command: []string{programPath, "ready"}}}
	a.Lifecycle = renderer.Lifecycle{StopTimeout: 30 * time.Second}

	a.Config[settingsKey] = toJSON(secrets.Settings)
	a.Config[inventory.BootKey] = "true" // start when the server boots
	if p.node != "" {                    // in a cluster, the agent stays on its node
		a.Config["cluster.evacuate"] = "stop"
	}

	// The agent reaches the Incus API through a proxy device.
	devices := map[string]map[string]string{
		"incus": {"type": "proxy", "bind": "instance", "listen": "tcp:" + backup.API, "connect": "tcp:" + p.settings.Address},
	}
	maps.Copy(devices, a.Devices)
	a.Devices = devices
	// Secret also keeps a file's content out of the hash of the configuration, so it is set for the program too.
	a.Files = append(a.Files,
		renderer.File{Path: programPath, Content: program.Content, Mode: 0o755, Secret: true},
		renderer.File{Path: backup.SecretsFile, Content: toJSON(secrets), Mode: 0o600, Secret: true})

	return plan.Request{
		Prior: plan.Prior{New: len(p.activeAgents()) == 0},
		DesiredState: plan.DesiredState{
			App: a, Replicas: app.Replicas{Count: 1}, Node: p.node, OnFailure: plan.Undo, OfflineNodes: plan.FailOffline,
			Rollout: plan.Policy{HealthyDeadline: 5 * time.Minute, AllowDowntime: true}, Health: plan.HealthChecks{Interval: time.Second, Timeout: time.Minute},
		},
	}, err
}
