package galera

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// conditionByExitCode maps the exit codes of member.sh's subcommand `status` to conditions. The script of earlier releases fails only with code 1.
var conditionByExitCode = map[int]renderer.Condition{1: renderer.Failing, 3: renderer.CatchingUp, 4: renderer.Broken}

// Inspect implements renderer.Inspector. It never marks a member as Expendable, because there is no way to tell whether a broken member has writes that the
// others lack.
func (Renderer) Inspect(ctx context.Context, c renderer.Cluster) renderer.Inspection {
	members := map[string]renderer.Member{}
	var causes []error
	var views []view
	for _, p := range c.Running() {
		v, err := viewOf(ctx, c.Machine, p)
		if err == nil {
			views = append(views, v)
			members[p.Instance] = renderer.Member{Condition: renderer.Healthy, Role: "synced"}
			continue
		}

		var exit exitError
		errors.As(err, &exit)
		members[p.Instance] = renderer.Member{Condition: cmp.Or(conditionByExitCode[exit.code], renderer.Failing), Cause: err}
		causes = append(causes, err)
	}

	if len(causes) == len(members) {
		return renderer.Inspection{Outage: fmt.Errorf("no member is synced: %w", errors.Join(causes...))}
	}
	// Each synced member reports the size of its cluster, which must include at least all synced members.
	if slices.ContainsFunc(views, func(v view) bool { return v.size < len(views) }) {
		return renderer.Inspection{Outage: errors.New("its synced members don't all see each other, so they may form separate clusters")}
	}
	return renderer.Inspection{Members: members}
}

// Audit implements renderer.Auditor. It warns about the first version of member.sh, which needs all members in order to recover a lost quorum.
func (Renderer) Audit(ctx context.Context, machine renderer.Machine, instance string) app.Warnings {
	if text, _, _ := machine.ReadFile(ctx, instance, scriptPath); renderer.Digest(text) != firstScriptDigest {
		return nil
	}
	return app.Warnings{app.Warningf("Galera waits for all members", "an earlier provider has created its instances. If they lose their quorum "+
		"while a node is offline, they stay down until that node is back. %s.", renderer.ReplaceAdvice)}
}
