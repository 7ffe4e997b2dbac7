package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/task"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file implements restart, backup and switchover. The provider offers the same tasks as Terraform actions, and both use package task.

// taskRunner returns a task.Runner that prints its progress to standard error, so that standard output contains only the result.
func (s server) taskRunner(cmd *cobra.Command) task.Runner {
	return task.NewRunner(s.Connection, func(line string) { cmd.PrintErrln(line) })
}

func restartCommand(s *serverOptions) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restart NAME [SERVICE...]",
		Short: "Restart a stack, a service or an App, and wait until it is healthy",
		Long: `Restart a stack, some of its services, an App or an instance, and wait until it
is healthy. It stops as in an update, with pre_stop and the grace period.

Replicas restart one at a time. The primary of a database comes last, after a
switchover. Unless you name them, services that have ended stay stopped.`,
		Example:           "  homelabops restart shop web\n  homelabops restart pg-db",
		Args:              argsBetween(1, math.MaxInt),
		ValidArgsFunction: s.completeNames(math.MaxInt),
	}
	asJSON := jsonFlag(cmd)

	cmd.RunE = s.withServer(func(ctx context.Context, on server, words []string) error {
		// Secrets are masked because an error may quote the service's output, and may end up in the log of a CI job.
		secrets := &mask.Mask{} // starts empty, and collects secrets through the context
		result, err := on.taskRunner(cmd).Restart(secrets.In(ctx), words[0], words[1:])
		for _, w := range result.Warnings {
			cmd.PrintErrln(colourize(cmd.ErrOrStderr(), yellow, w.Title+":"), oneLine(secrets.Message(w.Text)))
		}

		if *asJSON {
			restarted := map[string][]string{"restarted": append([]string{}, result.Instances...)}
			return errors.Join(err, printJSON(cmd.OutOrStdout(), restarted))
		}
		if err == nil {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), task.RestartText(result))
		}
		return err
	})
	return cmd
}

func backupCommand(s *serverOptions) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup [NAME]",
		Short: "Make a backup now, and print its ID",
		Long: `Back up a stack, an App or an instance to each of its repositories now. Without
a name, back up all that have the argument backup.`,
		Example:           "  homelabops backup shop\n  homelabops backup --json",
		Args:              argsBetween(0, 1),
		ValidArgsFunction: s.completeNames(1),
	}
	asJSON := jsonFlag(cmd)

	cmd.RunE = s.withServer(func(ctx context.Context, on server, words []string) error {
		made, err := on.taskRunner(cmd).BackUp(ctx, cmp.Or(words...)) // without NAME, "" selects all workloads
		if *asJSON {
			return errors.Join(err, printJSON(cmd.OutOrStdout(), append([]task.Backup{}, made...)))
		}

		for _, b := range made {
			fmt.Fprintln(cmd.OutOrStdout(), b)
		}
		return err
	})
	return cmd
}

// member identifies the old or the new primary in the JSON output of switchover.
type member struct {
	Instance string `json:"instance"`
	Node     string `json:"node"`
}

func memberOf(p renderer.Peer) member { return member{p.Instance, p.Node} }

func switchoverCommand(s *serverOptions) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "switchover NAME",
		Short: "Move the primary of a database to another member",
		Long: `Move the primary of a postgres App, or the leader of an etcd App, to a member
that has caught up. No committed write is lost, but clients have to reconnect.

If a postgres App can't elect a primary, --force promotes the standby with the
latest data. Writes that only other members have are then missing, and stay in
those members' volumes. --force doesn't change a primary that works.`,
		Example:           "  homelabops switchover pg-db\n  homelabops switchover pg-db --to node2\n  homelabops switchover pg-db --force",
		Args:              argsBetween(1, 1),
		ValidArgsFunction: s.completeNames(1),
	}
	to := cmd.Flags().String("to", "", "`NODE` or instance of the new primary (default: any standby that is ready)")
	force := cmd.Flags().Bool("force", false, "promote a standby if there is no primary, even if it lacks writes")
	asJSON := jsonFlag(cmd)

	cmd.RunE = s.withServer(func(ctx context.Context, on server, words []string) error {
		result, err := on.taskRunner(cmd).Switchover(ctx, words[0], *to, *force)
		if err != nil {
			return err
		}

		if *asJSON {
			return printJSON(cmd.OutOrStdout(), struct {
				From member `json:"from,omitzero"`
				To   member `json:"to"`
				Loss string `json:"loss,omitempty"`
			}{memberOf(result.From), memberOf(result.To), result.Loss})
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), task.SwitchoverText(result))
		return err
	})
	return cmd
}
