package incustest

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file simulates the health checks that the launcher, the provider's program inside each instance, runs. No check is actually executed: an instance
// is healthy unless a test calls SetHealth.

// SetHealth sets the health of an instance in the default project. It lasts until the instance's next start.
func (s *Server) SetHealth(name string, health launcher.Health) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.instances[key{"default", name}].health = health
}

// healthOf returns the result of the instance's health checks, or the zero value if it isn't running or has no checks.
func (i *instance) healthOf() launcher.Health {
	if i.Status != incus.StatusRunning || !strings.Contains(i.Config[launcher.WatchKey], `"probes"`) {
		return launcher.Health{}
	}
	return cmp.Or(i.health, launcher.Health{Status: launcher.Healthy})
}

// healthFile returns the instance's launcher.HealthFile, or nil if it has none.
func (i *instance) healthFile() *file {
	health := i.healthOf()
	if health.Status == "" {
		return nil
	}
	content, _ := json.Marshal(health) // can't fail for strings
	return &file{kind: "file", mode: 0o600, content: content}
}
