// Package agent implements the "agent" App type: a long-running worker that rewrites a heartbeat file while it is healthy.
package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/certificate"
)

// Renderer implements the "agent" App type.
type Renderer struct{ renderer.NoopPromote }

var (
	_ renderer.Renderer  = Renderer{}
	_ renderer.Validator = Renderer{}
	_ renderer.Injector  = Renderer{}
	_ renderer.Issuer    = Renderer{}
)

// Type implements renderer.Renderer.
func (Renderer) Type() renderer.Type {
	return renderer.Type{
		Name: "agent",
		Description: "A daemon, usually one per node, that regularly rewrites a heartbeat file. " +
			"An instance is healthy while the heartbeat file is not older than `heartbeat_max_age`. " +
			"During an update, the old and the new agent run at the same time for a moment. If they must not do the same work twice, the agent needs its own lock.\n\n" +
			"The provider sets the environment variables `AGENT_INSTANCE_NAME` and `AGENT_NODE_NAME`.",
		Image: "The image must include the agent and start it.",
		Class: app.LeaseGuarded,
		Params: []renderer.Param{
			{Name: "heartbeat_path", Kind: renderer.String, Default: "/run/homelab-ops/heartbeat", Check: renderer.IsPath, Description: "File that the agent rewrites " +
				"regularly. Only its modification time counts. The image needs `sh`, `stat` and `date`."},
			{Name: "heartbeat_max_age", Kind: renderer.Duration, Default: "30s", Check: checkMaxAge, Description: "Maximum age of the heartbeat file. " +
				"Use several times the agent's heartbeat interval."},
			certificate.Param(),
		},
	}
}

// Desired implements renderer.Renderer. The agent's certificate is added later, by Issue.
func (Renderer) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	if tls, ok := certificate.Given(a.Params); ok {
		if err := tls.AddTo(&spec); err != nil {
			return renderer.Spec{}, err
		}
	}
	return spec, nil
}

// Inject implements renderer.Injector.
func (Renderer) Inject(id app.Identity) map[string]string {
	return map[string]string{"AGENT_NODE_NAME": id.Node, "AGENT_INSTANCE_NAME": id.Instance}
}

// Issue implements renderer.Issuer.
func (Renderer) Issue(a renderer.App, id app.Identity, now time.Time) ([]renderer.File, error) {
	if tls, ok := certificate.Given(a.Params); ok {
		return tls.Issue(id, now)
	}
	return nil, nil
}

// Healthy implements renderer.Renderer.
func (Renderer) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	if a.Health != nil {
		return a.Health.Probe(ctx, look, t)
	}
	path, atMost := a.Params.String("heartbeat_path"), a.Params.Duration("heartbeat_max_age")
	age, err := look.FileAge(ctx, t.Instance, path)
	switch {
	case err != nil:
		return fmt.Errorf("no heartbeat: %w", err)
	case age > atMost:
		return fmt.Errorf("heartbeat file %s of %s is %s old, more than the maximum of %s", path, t.Instance, age, atMost)
	case age < -atMost:
		// Without this check, setting the clock back would make a stopped agent's heartbeat look fresh.
		return fmt.Errorf("heartbeat file %s of %s is %s in the future: the clock was set back and the agent has not written the file since", path, t.Instance, -age)
	}
	return nil
}

// Validate implements renderer.Validator.
func (Renderer) Validate(a renderer.App) error {
	tls, ok := certificate.Given(a.Params)
	if !ok || !a.Known("params") {
		return nil
	}
	return tls.Check(a.Files)
}

func checkMaxAge(v any) error {
	// The age of the heartbeat file is measured in whole seconds, so a lower maximum could fail a healthy agent.
	if d, err := time.ParseDuration(v.(string)); err != nil || d < 2*time.Second {
		return errors.New(`must be at least "2s"`)
	}
	return nil
}
