package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/monitor"
)

func statusCommand(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "status [NAME]",
		Aliases:           []string{"ps"},
		Short:             "Show versions, health, ports, backups and problems",
		Long:              "Show versions, health, ports, backups and problems.\n\nWith a name, it also asks the web pages of that stack or App.",
		Example:           "  homelabops status\n  homelabops status shop --json",
		Args:              takes(0, 1),
		ValidArgsFunction: s.complete(1),
	}
	asJSON := jsonFlag(cmd)

	cmd.RunE = s.connected(func(ctx context.Context, on server, words []string) (err error) {
		var chosen replicas
		if len(words) > 0 {
			if chosen, err = on.find(ctx, words...); err != nil {
				return err
			}
		}
		overview, err := monitor.Survey(ctx, on.Client, on.Engine.Leases.Project, chosen.apps()...)
		if err != nil {
			return err
		}

		if *asJSON {
			return printJSON(cmd.OutOrStdout(), overview)
		}
		return printStatus(cmd.OutOrStdout(), overview)
	})
	return cmd
}

func printStatus(out io.Writer, o monitor.Overview) error {
	rows := [][]string{{"NAME", "SERVICE", "INSTANCE", "VERSION", "HEALTH", "PORTS", "LAST BACKUP"}}
	for _, r := range o.Instances {
		build := cmp.Or(r.Version, fmt.Sprintf("%.19s", r.Digest))
		rows = append(rows, []string{r.Name, r.Service, r.Instance, build, r.Health, strings.Join(r.Ports, ", "), r.BackupText()})
	}

	var below []string
	for _, use := range o.Networks {
		below = append(below, fmt.Sprintf("Network %s: %s.", use.Name, use))
	}
	for _, problem := range o.Problems {
		below = append(below, paint(out, red, "PROBLEM:")+" "+oneLine(problem)+".")
	}
	return printTable(out, rows, below)
}
