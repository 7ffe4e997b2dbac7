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

func text[T backup.Settings | backup.Secrets](value T) string {
	encoded, _ := json.Marshal(value) // can't fail for strings and numbers
	return string(encoded)
}

// request returns the App of a backup's agent.
func (b Backup) request(s site, secrets backup.Secrets) (plan.Request, error) {
	secrets.MustExist = s.hasUsed(b.Settings.Repository)
	secrets.PingURL = b.PingURL
	secrets.Variables, secrets.Files = b.splitSecrets()

	a := b.App
	a.Description = "agent of backup " + b.Settings.Name
	a.Config = map[string]string{app.KeyThaws: "true"}
	for _, name := range slices.Sorted(maps.Keys(b.Secrets)) {
		if path.IsAbs(name) {
			a.Files = append(a.Files, renderer.File{Path: name, Content: asFile(b.Secrets[name]), Mode: 0o600, Secret: true})
		}
	}
	return s.request(a, backup.Program, app.KeyAgent, secrets)
}

func (s site) hasUsed(repository string) bool {
	served := s.served()
	return len(served) > 0 && served[0].Settings.Repository == repository
}

func (s site) served() backup.Agents {
	return slices.DeleteFunc(slices.Clone(s.agents), func(a backup.Agent) bool { return a.Config[app.KeyPhase] != string(app.Active) })
}

// request completes the App of an agent. at is the path of its program, and key the tag for its settings. Its stable name makes the old instance
// stop before the new one starts, and its new certificate forces a new instance.
func (s site) request(a renderer.App, at, key string, secrets backup.Secrets) (plan.Request, error) {
	program, err := binary.For(s.architecture)
	secrets.Settings.Program = program.Digest

	a.Name = s.settings.Instance
	a.Type = generic.Stateless{}.Type().Name
	a.Image = cmp.Or(a.Image, DefaultImage)
	a.Replicas = 1
	a.StableName = true
	a.SecretsVersion = secrets.Settings.Certificate
	a.Container = renderer.Container{Command: []string{at, "serve"}, PrefersInit: true}
	a.Health = &renderer.Health{Exec: &renderer.ExecProbe{Command: []string{at, "ready"}}}
	a.Lifecycle = renderer.Lifecycle{StopTimeout: 30 * time.Second}

	a.Config[key] = text(secrets.Settings)
	a.Config[inventory.BootKey] = "true"
	if s.node != "" {
		a.Config["cluster.evacuate"] = "stop"
	}
	devices := map[string]map[string]string{
		"incus": {"type": "proxy", "bind": "instance", "listen": "tcp:" + backup.API, "connect": "tcp:" + s.settings.Address},
	}
	maps.Copy(devices, a.Devices)
	a.Devices = devices
	a.Files = append(a.Files,
		renderer.File{Path: at, Content: program.Content, Mode: 0o755, Secret: true},
		renderer.File{Path: backup.SecretsFile, Content: text(secrets), Mode: 0o600, Secret: true})

	return plan.Request{
		Prior: plan.Prior{New: len(s.served()) == 0},
		DesiredState: plan.DesiredState{
			App: a, Replicas: app.Replicas{Count: 1}, Node: s.node, OnFailure: plan.Undo, OfflineNodes: plan.FailOffline,
			Rollout: plan.Policy{HealthyDeadline: 5 * time.Minute, AllowDowntime: true}, Health: plan.HealthChecks{Interval: time.Second, Timeout: time.Minute},
		},
	}, err
}
