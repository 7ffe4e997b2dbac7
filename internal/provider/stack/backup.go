package stack

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/sandbox"
)

// protection returns the attributes about backups as they are planned, and as the state has them.
func (c *change) protection() (next, prior workload.Protection) {
	if next = c.Protection; c.state != nil {
		prior = c.state.Protection
	}
	next.Plan(prior, c.restores() || (c.stops() && c.project.Digest != c.state.Digest.ValueString()))
	return next, prior
}

func (l *live) job() *recovery.Job {
	next, prior := l.protection()
	return next.Job(prior, sandbox.Sandbox{Engine: l.engine, Wants: l.stack.Services, Layout: l.stack.Layout})
}

// restoreBackup runs workload.Prepare. If that gives the stack its volumes, it reads the server again: their tags and the builds of the backup
// change the requests.
func (r *Resource) restoreBackup(ctx, bounded context.Context, l *live) (*recovery.Job, diag.Diagnostics) {
	job := l.job()
	_, prior := l.protection()
	warnings, err := workload.Prepare(bounded, job, prior)
	diags := r.Report(ctx, l.input.Name, warnings, err)
	if err != nil || !job.Restored() {
		return job, diags
	}
	for _, s := range l.steps {
		job.Pin(&s.want)
	}
	return job, append(diags, r.readLive(bounded, l)...)
}
