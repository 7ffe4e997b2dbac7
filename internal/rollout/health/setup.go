package health

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// setup is the state of cloud-init in a new instance.
type setup struct {
	done    bool
	failed  time.Time // when a failed package installation was detected; zero if there was none
	problem string    // hint to add to health check errors, such as "cloud-init failed"
}

// packagesModule is the module of cloud-init that installs packages. If it fails, the software is probably missing. Errors of other modules
// may be harmless.
const packagesModule = "package_update_upgrade_install" // some releases write it with dashes

// UsesCloudInit reports whether the instance is new in this apply and is provisioned by cloud-init.
func (s *Monitored) UsesCloudInit() bool {
	return s.CreatedByRun != "" && s.Seen != nil && s.Seen.CloudInit
}

// settingUp reports whether cloud-init is still running in a new instance, and so may yet install or restart the software.
func (c *Checker) settingUp(ctx context.Context, s *Monitored) bool {
	if s.setup.done || !s.UsesCloudInit() {
		return false
	}
	ctx, stop := context.WithTimeout(ctx, c.Timeout)
	defer stop()
	_, names, err := c.ReadFile(ctx, s.Name, "/run/cloud-init")
	if err != nil { // for example, a virtual machine without an agent
		return false
	}
	if !slices.Contains(names, "status.json") {
		if inventory.HasCloudInit(s.App.Config) { // ignore cloud-init settings in profiles, which may be meant for other images
			s.setup.problem = "cloud-init does not run: use an image that contains it, such as images:debian/13/cloud"
		}
		return false
	}
	s.setup.problem = ""
	if !slices.Contains(names, "result.json") {
		return true
	}
	text, _, err := c.ReadFile(ctx, s.Name, "/run/cloud-init/result.json")
	if err != nil {
		return true
	}
	s.setup.done = true
	var result struct{ V1 struct{ Errors []string } }
	if json.Unmarshal([]byte(text), &result) == nil && len(result.V1.Errors) > 0 {
		s.setup.problem = "cloud-init failed"
		if strings.Contains(strings.ReplaceAll(strings.Join(result.V1.Errors, "\n"), "-", "_"), packagesModule) {
			s.setup.failed = c.Reader.Clock.Now()
		}
	}
	return false
}

// explainSetup adds any cloud-init problem to the error of a failed health check. If cloud-init could not install packages, the error
// becomes terminal after retry.SetupGrace.
func (c *Checker) explainSetup(s *Monitored, unhealthy error) error {
	if s.setup.problem == "" {
		return unhealthy
	}
	err := fmt.Errorf("%s; %w", s.setup.problem, unhealthy)
	if !s.setup.failed.IsZero() && c.Reader.Clock.Now().Sub(s.setup.failed) >= retry.SetupGrace {
		err = AsTerminal(err)
	}
	return err
}
