package incustest

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file stands in for the watcher of the launcher. It runs no check: an instance is healthy unless a test says otherwise.

// SetHealth gives an instance of the default project a status until its next start.
func (s *Server) SetHealth(name string, health launcher.Health) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.instances[key{"default", name}].health = health
}

// healthOf returns what the watcher of an instance has found; the zero value if it checks nothing.
func (i *instance) healthOf() launcher.Health {
	if i.Status != incus.StatusRunning || !strings.Contains(i.Config[launcher.WatchKey], `"probes"`) {
		return launcher.Health{}
	}
	return cmp.Or(i.health, launcher.Health{Status: launcher.Healthy})
}

// healthFile returns nil if the instance has no launcher.HealthFile.
func (i *instance) healthFile() *file {
	health := i.healthOf()
	if health.Status == "" {
		return nil
	}
	content, _ := json.Marshal(health) // can't fail for strings
	return &file{kind: "file", mode: 0o600, content: content}
}
