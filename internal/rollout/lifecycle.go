package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/boot"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/project"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// readBootDefaults reads what decides the boot.* keys of the instances that a plan creates or updates. It returns a problem for each
// argument that can't take effect.
func (e *Engine) readBootDefaults(ctx context.Context, want plan.DesiredState, p plan.Plan) (boot.Defaults, []inventory.Problem, error) {
	var d boot.Defaults
	if !p.Has(plan.Create, plan.Replace, plan.Update, plan.Start) {
		return d, nil, nil
	}
	info, err := e.Incus.GetServer(ctx)
	if err != nil {
		return d, nil, err
	}
	d.Profiles = map[string]string{}
	for _, name := range want.App.Profiles { // later profiles override earlier ones
		profile, _, err := e.Incus.GetProfile(ctx, name)
		if err == nil {
			maps.Copy(d.Profiles, profile.Config)
		} else if !errors.Is(err, incus.ErrNotFound) { // another check reports a missing profile
			return d, nil, fmt.Errorf("could not read profile %s: %w", name, err)
		}
	}
	var problems []inventory.Problem
	if d.Restarts = info.HasExtension("instance_auto_restart"); !d.Restarts && want.App.Lifecycle.Restart != nil {
		problems = append(problems, inventory.Problem{Err: fmt.Errorf("%w: Incus %s never restarts instances. Remove the argument restart, "+
			"or upgrade to Incus 6.0.2, or 6.5 or later", inventory.ErrRefused, info.Environment.ServerVersion)})
	}
	if want.App.Lifecycle.StopTimeout == 0 {
		return d, problems, nil
	}
	name, key := e.reader().Project(), project.LowLevelKey(want.App.VM)
	read, err := e.Incus.GetProject(ctx, name)
	if err != nil {
		return d, nil, fmt.Errorf("could not read project %s: %w", name, err)
	}
	if d.ShutdownTimeout = !project.Rules(*read).Restricted() || read.Config[key] == "allow"; !d.ShutdownTimeout {
		problems = append(problems, inventory.Problem{Notice: "Short stop timeout", Err: fmt.Errorf("project %s does not allow low-level settings, "+
			"so stop_timeout has no effect on a container image: Incus kills it one second after asking it to stop. Other instances get their "+
			"stop_timeout from the provider, but only 30s when the server shuts down. To change this, set %s = allow on the project", name, key)})
	}
	return d, problems, nil
}

// arrangeBoot writes the order in which the server starts and stops an App and the Apps that it is connected with. before is the App as it
// was before the change. A failure is only a warning, because the Apps run.
func (e *Engine) arrangeBoot(ctx context.Context, before inventory.App, warn func(title, format string, args ...any)) {
	ctx, stop := retry.Detached(ctx, retry.FollowersLimit)
	defer stop()
	var former []string
	for _, i := range before.Instances() {
		former = slices.AppendSeq(former, maps.Values(app.Uses(i.Config)))
	}
	if err := retry.WhileTemporary(ctx, e.Clock, func() error { return boot.Arrange(ctx, e.Incus, before.Name, former) }); err != nil {
		warn("Start order not updated", "%s. When the server boots, Apps may start before their upstreams. "+
			"The next apply that changes the App retries this.", err)
	}
}
