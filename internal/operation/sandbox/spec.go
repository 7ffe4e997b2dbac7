package sandbox

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// softwareOf returns the fields of a spec that an App keeps unchanged in the sandbox. This is an allowlist: every other field is empty in the sandbox,
// unless trial.request sets it.
func softwareOf(a renderer.AppSpec) renderer.AppSpec {
	return renderer.AppSpec{
		Type: a.Type, Description: a.Description, Image: a.Image, Version: a.Version, Replicas: a.Replicas, VM: a.VM, StableName: a.StableName,
		Params: a.Params, Environment: a.Environment, Files: a.Files, SecretsVersion: a.SecretsVersion, SecretsUID: a.SecretsUID,
		Limits: a.Limits, Profiles: a.Profiles, StoragePool: a.StoragePool, Container: a.Container, Tmpfs: a.Tmpfs, Lifecycle: a.Lifecycle,
		Health: a.Health, IgnoresImageCheck: a.IgnoresImageCheck, HealthGuessed: a.HealthGuessed, HealthTimeoutSet: a.HealthTimeoutSet,
	}
}
