package incustest

import (
	"slices"
	"strconv"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

const autoRestart = "boot.autorestart"

// RestartTime is how long an instance is shown as stopped during an automatic restart.
const RestartTime = time.Second

// WithoutExtensions removes API extensions.
func WithoutExtensions(names ...string) Option {
	return func(s *Server) {
		s.extensions = slices.DeleteFunc(s.extensions, func(name string) bool { return slices.Contains(names, name) })
	}
}

// Crash simulates the exit of the main process of a running instance in the default project. If boot.autorestart is true at this moment, the instance
// starts again after RestartTime, even if its configuration changes meanwhile. Like Incus, the server restarts it at most ten times a minute.
func (s *Server) Crash(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, ok := s.instances[key{"default", name}]
	if !ok || !i.Running() {
		return
	}

	i.Status, i.StatusCode = incus.StatusStopped, 102
	i.die()
	i.Config["volatile.last_state.power"] = "STOPPED"

	i.restarts = slices.DeleteFunc(i.restarts, func(at time.Time) bool { return time.Since(at) > time.Minute })
	if config, _ := s.expand(i); config[autoRestart] != "true" || len(i.restarts) == 10 {
		return
	}
	i.restarts, i.restarting = append(i.restarts, time.Now()), true
	time.AfterFunc(RestartTime, func() {
		_ = s.startInstance("default", name) // as in Incus, the instance stays stopped if the start fails
		s.mu.Lock()
		defer s.mu.Unlock()
		i.restarting = false
	})
}

// Reboot simulates a reboot of the host. It stops all instances, and then starts those that Incus starts at boot: instances with boot.autostart = true,
// and instances without that key that were running.
func (s *Server) Reboot() error {
	var starting []incus.Instance
	for _, i := range s.Instances() {
		autostart := i.ExpandedConfig["boot.autostart"]
		if autostart == "true" || (autostart == "" && i.Running()) {
			starting = append(starting, i)
		}
		if i.Status == incus.StatusStopped {
			continue
		}
		if err := s.stopInstance(i.Project, i.Name, incus.InstanceStatePut{}); err != nil {
			return err
		}
	}

	priority := func(i incus.Instance) int {
		number, _ := strconv.Atoi(i.ExpandedConfig["boot.autostart.priority"]) // 0 without the key
		return number
	}
	slices.SortStableFunc(starting, func(a, b incus.Instance) int { return priority(b) - priority(a) })
	for _, i := range starting {
		_ = s.startInstance(i.Project, i.Name) // as in Incus, the instance stays stopped if the start fails
	}
	return nil
}
