package cli

import (
	"context"
	"io"
	"slices"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/space"
)

func dfCommand(s *serverOptions) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "df",
		Short: "Show what takes the space, and what is left over",
		Long: `Show the pools, networks, volumes, logs, restore points and images, and print the
commands that delete what is left over. It deletes nothing.

If Incus doesn't know the size of a volume, as on Btrfs, it adds up the files.
That takes a while if there are many.`,
		Example:           "  homelabops df",
		Args:              argsBetween(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	asJSON := jsonFlag(cmd)

	cmd.RunE = s.withServer(func(ctx context.Context, on server, _ []string) error {
		items, err := space.List(ctx, on.Client, on.Engine.Leases)
		if err != nil {
			return err
		}
		if *asJSON {
			return printJSON(cmd.OutOrStdout(), items)
		}
		return printSpace(cmd.OutOrStdout(), on.name, items)
	})
	return cmd
}

// printSpace prints the items as a table, followed by the commands that delete the leftover ones.
func printSpace(out io.Writer, host string, items []space.Item) error {
	rows := [][]string{{"KIND", "NAME", "OWNER", "SIZE", "NOTE"}}
	var commands []string

	// A version history records which versions have run on data outside volumes, so that no other major version starts on that data. The data may
	// outlive its workload, so a caution precedes the commands that delete histories.
	firstHistory := slices.IndexFunc(items, func(item space.Item) bool { return item.ProtectsData })
	for n, item := range items {
		if n == firstHistory {
			commands = append(commands, "", "Only if their data in folders, shares and external volumes is gone too:")
		}
		size := ""
		if item.Bytes != nil {
			size = humanize.IBytes(*item.Bytes)
		}
		if item.DeleteCommand != "" {
			item.Note = "left over: " + item.Note
			commands = append(commands, "  "+item.DeleteCommand)
		}
		rows = append(rows, []string{item.Kind, item.Name, item.Owner, size, item.Note})
	}

	footer := []string{"The rest of a pool is restore points, unpacked images and the disks of instances."}
	if len(commands) > 0 {
		footer = append(footer, "", "To delete what is left over, with its data and for good, run on "+oneLine(host)+":")
	}
	return printTable(out, rows, append(footer, commands...))
}
