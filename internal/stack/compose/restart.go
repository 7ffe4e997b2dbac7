package compose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file decides whether a service's main process is allowed to exit, and when the service is restarted.

// readRestart converts the restart policy, and sets Service.Ends. A service must exit if another service waits for its completion. It may exit if its
// policy is "no" or "on-failure" and it doesn't look like a server.
//
// Incus ignores the exit status when it restarts instances, so its automatic restart is turned off for a service that exits. Instead, a failed process
// is started again by the provider during an apply (Service.Retry), and later by the launcher (RestartOnFailure), unless the service is a job that must exit.
func (c *converter) readRestart() {
	for _, other := range c.project.Services {
		if other.DependsOn[c.config.Name].Condition == types.ServiceConditionCompletedSuccessfully {
			c.Ends = app.MustEnd
		}
	}

	policy, _, _ := strings.Cut(c.config.Restart, ":")
	if d := c.config.Deploy; d != nil && d.RestartPolicy != nil {
		policy = cmp.Or(d.RestartPolicy.Condition, "any")
	}
	c.Heals = c.restartsWhenUnhealthy(forbidsRestart(policy))
	if policy == "" {
		policy = c.defaultPolicy()
	}

	neverRestarts := forbidsRestart(policy)
	isServer := c.App.Health != nil || len(c.config.Ports) > 0 || c.Database || c.App.Container.Options.Network.Lends != "" || c.Heals
	switch {
	case !neverRestarts && !slices.Contains([]string{"always", "unless-stopped", "any", "on-failure"}, policy):
		c.reject("restart", "restart is %q. Write no, always, on-failure or unless-stopped", policy)
	case c.Ends == "" && (neverRestarts || policy == "on-failure") && !isServer:
		c.Ends = app.MayEnd
	}

	if c.Ends != "" { // the main process may or must exit
		c.App.Config[app.KeyExitPolicy], c.rawLXCLines = c.Ends, append(c.rawLXCLines, renderer.LogExitStatus)
		c.Keys["restart"] = digest(policy, c.Ends)
		c.Retry, c.App.Container.Options.RestartOnFailure = !neverRestarts, !neverRestarts && c.Ends == app.MayEnd
	}
	if neverRestarts || c.Ends != "" {
		c.App.Lifecycle.Restart = new(false)
	}
}

func forbidsRestart(policy string) bool {
	return slices.Contains([]string{"no", "none", "false"}, policy)
}

// defaultPolicy returns the restart policy for a service that specifies none. For Swarm files it is "on-failure". Swarm's own default would also
// restart a job that has succeeded, which is never what the file intends.
func (c *converter) defaultPolicy() string {
	switch {
	case c.Heals:
		return "always"
	case c.Ends == "" && c.isForSwarm():
		return "on-failure"
	}
	return "no"
}

// restartsWhenUnhealthy reports whether the service is restarted when it becomes unhealthy. The override on_unhealthy decides, or else the label
// autoheal. never is set if the restart policy forbids restarts.
func (c *converter) restartsWhenUnhealthy(never bool) bool {
	name := c.config.Name
	var obstacle string
	switch {
	case c.Ends == app.MustEnd:
		obstacle = "another service waits for its end"
	case never:
		obstacle = "its restart policy forbids restarts"
	}

	switch choice := c.Overrides[name].OnUnhealthy; {
	case choice == RestartUnhealthy && obstacle != "":
		c.reject("restart", "on_unhealthy is %q, but %s. Remove one of the two", choice, obstacle)
		return false
	case choice != "":
		return choice == RestartUnhealthy
	case !strings.EqualFold(c.config.Labels["autoheal"], "true"):
		return false
	case obstacle != "":
		c.noteIgnored("the label autoheal", obstacle)
		return false
	}
	return true
}
