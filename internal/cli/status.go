package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/monitor"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/diagnose"
)

// status is the output of `homelabops status`.
type status struct {
	monitor.Overview
	Updates []updateNotice `json:"updates"`
}

func statusCommand(s *serverOptions) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "status [NAME]",
		Aliases: []string{"ps"},
		Short:   "Show versions, health, ports, backups and problems",
		Long: "Show versions, health, ports, backups and problems, and the updates that were\nrolled back or are held.\n\n" +
			"For the members of a database cluster, it also shows the node, the role and the lag.\n" +
			"With a name, it also asks the web pages of that stack or App.",
		Example:           "  homelabops status\n  homelabops status shop --json",
		Args:              argsBetween(0, 1),
		ValidArgsFunction: s.completeNames(1),
	}
	asJSON := jsonFlag(cmd)

	cmd.RunE = s.withServer(func(ctx context.Context, on server, words []string) error {
		chosen, err := on.findReplicas(ctx, words...)
		if err != nil {
			return err
		}
		var only []string // the Apps to inspect; nil means all
		if len(words) > 0 {
			only = chosen.appNames()
		}

		var overview status
		overview.Overview, err = monitor.Inspect(ctx, on.Client, diagnose.On(on.Engine).Redundancy(), on.Engine.Leases.Project, only...)
		if err != nil {
			return err
		}
		overview.Updates = on.updateNotices(ctx, chosen)
		overview.Problems = append(overview.Problems, on.audit(ctx, chosen)...)

		if *asJSON {
			return printJSON(cmd.OutOrStdout(), overview)
		}
		return printStatus(cmd.OutOrStdout(), overview)
	})
	return cmd
}

// audit returns the known weaknesses of the chosen workloads, such as a software release that can lose data.
func (s server) audit(ctx context.Context, chosen replicas) (problems []string) {
	for _, r := range chosen.onePerApp() {
		for _, w := range diagnose.On(s.Engine).Audit(ctx, r.app) {
			problems = append(problems, r.workloadName()+": "+strings.TrimSuffix(w.Text, "."))
		}
	}
	return problems
}

// jobLines describes the runs of a job, with the last output of a run that has failed.
func jobLines(r monitor.Row) []string {
	const mostLines = 5
	lines := []string{fmt.Sprintf("%s: job %s %s.", r.Name, r.Service, r.Job.Text())}
	if r.Job.LastOutput == "" {
		return lines
	}

	output := strings.Split(r.Job.LastOutput, "\n")
	for _, line := range output[max(len(output)-mostLines, 0):] {
		lines = append(lines, "  | "+line)
	}
	return lines
}

// roleColumn is the position at which the NODE, ROLE and LAG columns are inserted. They appear only if a database cluster is listed.
const roleColumn = 5

// lagText formats the replication lag of a database member, or returns "" if there is no value.
func lagText(bytes *int64) string {
	if bytes == nil {
		return ""
	}
	return humanize.IBytes(uint64(*bytes))
}

func printStatus(out io.Writer, o status) error {
	rows := [][]string{{"NAME", "SERVICE", "INSTANCE", "VERSION", "HEALTH", "PORTS", "LAST BACKUP"}}
	hasRoles := slices.ContainsFunc(o.Instances, func(r monitor.Row) bool { return r.Role != "" })
	if hasRoles {
		rows[0] = slices.Insert(rows[0], roleColumn, "NODE", "ROLE", "LAG")
	}
	for _, r := range o.Instances {
		build := cmp.Or(r.Version, fmt.Sprintf("%.19s", r.Digest)) // "sha256:" and 12 digits
		row := []string{r.Name, r.Service, r.Instance, build, r.Health, strings.Join(r.Ports, ", "), r.BackupText()}
		if hasRoles {
			row = slices.Insert(row, roleColumn, r.Node, r.Role, lagText(r.Lag))
		}
		rows = append(rows, row)
	}

	var footer []string
	for _, r := range o.Instances {
		if text := r.LogText(time.Now()); text != "" {
			footer = append(footer, r.Name+": "+text+".")
		}
		if r.Job != nil {
			footer = append(footer, jobLines(r)...)
		}
	}
	footer = slices.Compact(footer)
	for _, use := range o.Networks {
		footer = append(footer, fmt.Sprintf("Network %s: %s.", use.Name, use))
	}
	for _, n := range o.Updates {
		footer = append(footer, colourize(out, yellow, strings.ToUpper(n.Kind)+":")+" "+oneLine(n.String()))
	}
	for _, problem := range o.Problems {
		footer = append(footer, colourize(out, red, "PROBLEM:")+" "+oneLine(problem)+".")
	}
	return printTable(out, rows, footer)
}
