package compose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file decides when a service is restarted.

// readRestart decides whether the service may end. Incus ignores the exit status, so it restarts such a service only if the launcher asks for that.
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
	c.Heals = c.heals(isNever(policy))
	if policy == "" {
		policy = c.defaultPolicy()
	}

	never := isNever(policy)
	serves := c.App.Health != nil || len(c.config.Ports) > 0 || c.Database || c.App.Container.Options.Network.Lends != "" || c.Heals
	switch {
	case !never && !slices.Contains([]string{"always", "unless-stopped", "any", "on-failure"}, policy):
		c.reject("restart", "restart is %q. Write no, always, on-failure or unless-stopped", policy)
	case c.Ends == "" && (never || policy == "on-failure") && !serves:
		c.Ends = app.MayEnd
	}
	if c.Ends != "" {
		c.App.Config[app.KeyEnds], c.lxc = c.Ends, append(c.lxc, renderer.LogExitStatus)
		c.Keys["restart"] = digest(policy, c.Ends)
		c.Retry, c.App.Container.Options.OnFailure = !never, !never && c.Ends == app.MayEnd
	}
	if never || c.Ends != "" {
		c.App.Lifecycle.Restart = new(false)
	}
}

func isNever(policy string) bool { return slices.Contains([]string{"no", "none", "false"}, policy) }

// defaultPolicy returns the policy of a service that has none. Swarm would also restart a job that has succeeded, which no file means.
func (c *converter) defaultPolicy() string {
	switch {
	case c.Heals:
		return "always"
	case c.Ends == "" && c.isForSwarm() && c.honours(RestartsLevel, c.config.Name, "Swarm's restart"):
		return "on-failure"
	}
	return "no"
}

// heals reports whether the service is restarted when it falls sick. never is set if its file forbids restarts.
func (c *converter) heals(never bool) bool {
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
		c.ignore("the label autoheal", obstacle)
		return false
	}
	return c.honours(RestartsLevel, name, "the label autoheal")
}
