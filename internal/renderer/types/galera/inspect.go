package galera

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

//go:embed risks.sql
var risksQuery string

// conditionByExitCode maps the exit codes of member.sh's subcommand `status` to conditions. The script of earlier releases fails only with code 1.
var conditionByExitCode = map[int]renderer.Condition{1: renderer.Failing, 3: renderer.CatchingUp, 4: renderer.Broken}

// Inspect implements renderer.Inspector. It never marks a member as Expendable, because there is no way to tell whether a broken member has writes that the
// others lack.
func (Renderer) Inspect(ctx context.Context, c renderer.Cluster) renderer.Inspection {
	members := map[string]renderer.Member{}
	risks := map[string]string{}
	var causes []error
	var views []view
	for _, p := range c.Running() {
		v, err := viewOf(ctx, c.Machine, p)
		if err == nil {
			views = append(views, v)
			members[p.Instance] = renderer.Member{Condition: renderer.Healthy, Role: "synced"}
			maps.Copy(risks, findRisks(ctx, c.Machine, p.Instance))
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
	return renderer.Inspection{Members: members, Risks: risks}
}

// findRisks returns the ways in which a synced member has stopped protecting the data. It returns none if the query fails.
func findRisks(ctx context.Context, machine renderer.Machine, instance string) map[string]string {
	risks := map[string]string{}
	result, _ := machine.Exec(ctx, instance, incus.ExecPost{Command: []string{scriptPath, "sql"}, Stdin: strings.NewReader(risksQuery)})
	for line := range strings.Lines(string(result.Stdout)) {
		if key, sentence, found := strings.Cut(strings.TrimSpace(line), "\t"); found && key != "risk" { // "risk" is the header of a result
			risks[key+" in "+instance] = "in " + instance + ", " + sentence
		}
	}
	return risks
}
