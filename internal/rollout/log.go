package rollout

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// LogSkipped is the log field that is set if a step had nothing to do.
const LogSkipped = "skipped"

type logPrefixKey struct{}

// LogPrefix returns the prefix for a message passed to Engine.Log, such as "web, replica 1 of 2: ".
func LogPrefix(ctx context.Context) string {
	prefix, _ := ctx.Value(logPrefixKey{}).(string)
	return prefix
}

// WithLogPrefix makes subject the prefix of the messages that are logged with the returned context.
func WithLogPrefix(ctx context.Context, subject string) context.Context {
	return context.WithValue(ctx, logPrefixKey{}, subject+": ")
}

// withReplica adds the replica to the log prefix in ctx, unless the App has only one replica.
func (r *run) withReplica(ctx context.Context, rep *replica) context.Context {
	if len(r.replicas) == 1 {
		return ctx
	}
	return WithLogPrefix(ctx, fmt.Sprintf("%s, replica %d of %d", r.want.App.Name, slices.Index(r.replicas, rep)+1, len(r.replicas)))
}

func (e *Engine) log(ctx context.Context, message string, fields map[string]any) {
	if e.Log != nil {
		e.Log(ctx, message, fields)
	}
}

func (r *run) logStart(ctx context.Context) {
	steps := map[string]any{"steps": strings.Join(r.plan.Describe(), "; ")}
	switch p := r.plan; {
	case r.want.Prior.New:
		r.log(ctx, "create from "+r.want.App.Image, steps)
	case p.From != p.To && p.From != "" && p.To != "":
		r.log(ctx, fmt.Sprintf("update from %s to %s with strategy %s", p.From, p.To, p.Strategy), steps)
	default:
		r.log(ctx, fmt.Sprintf("update with strategy %s", p.Strategy), steps)
	}
}

// logEnd logs the result of a command: "apply" or "destroy".
func (e *Engine) logEnd(ctx context.Context, command string, began time.Time, err error) {
	result := "complete"
	if err != nil {
		result = "failed"
	}
	e.log(ctx, fmt.Sprintf("%s %s after %s", command, result, retry.Seconds(e.Clock.Now().Sub(began))), nil)
}

func (r *run) logStep(ctx context.Context, rep *replica, step plan.Step) {
	fields := step.LogFields()
	switch {
	case rep.isIdle(step), step == plan.JoinCluster && r.members == nil:
		fields = map[string]any{LogSkipped: true}
	case step == plan.CreateInstance && rep.node != "":
		fields["node"] = rep.node
	case step == plan.Settle:
		fields["settle_time"] = retry.Text(r.want.Rollout.SettleTime)
	case step == plan.DrainOld:
		fields["drain_timeout"] = retry.Text(r.want.Rollout.DrainTimeout)
	}
	r.log(ctx, step.Text(rep.planned), fields)
}

// isIdle reports whether a step has nothing to do that is worth a line in the log.
func (rep *replica) isIdle(step plan.Step) bool {
	switch step {
	case plan.PrepareVolumes, plan.SnapshotOld, plan.DeleteOldVolumes:
		return len(rep.next.App.Volumes) == 0
	case plan.PrepareMove, plan.CopyOld:
		return len(rep.Data) == 0
	case plan.Reload, plan.VerifyReload:
		return !rep.Current.Running() || !rep.needsReload()
	case plan.RestoreName:
		return rep.next.Name == rep.Instance
	}
	return step == plan.SnapshotFound || step == plan.ResizeVolumes || step == plan.StartStopped
}

// LogAdvice tells the user how to read the log of an instance.
func LogAdvice(project, instance string) string {
	return fmt.Sprintf("For more, run `homelabops logs --project %s %s`.", project, instance)
}
