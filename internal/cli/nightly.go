package cli

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/nightly"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
)

func nightlyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "nightly [FOLDER]",
		Short: "Apply without asking, and report updates and problems",
		Long: `Apply the configuration in a folder without asking. If one resource fails, the
others are still applied. Then print what was updated, and what needs attention.

A good night calls the URL in the file ping_url. Any other night posts its
problems to that URL with /fail, and exits with 1. A build that is held back is
a problem only in its first night. The folder logs has the output of the last
30 days.

` + programHelp,
		Example: "  # in crontab -e\n  0 4 * * * ~/.local/bin/homelabops nightly /srv/homelab",
		Args:    argsBetween(0, 1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			folder := cmp.Or(cmp.Or(arguments...), ".") // the optional argument, or else the working directory
			nightly.KeepFilesPrivate()
			good, err := nightly.Job{Folder: folder, Program: terraform.FindProgram(folder), Out: cmd.OutOrStdout()}.Run(cmd.Context())
			if err == nil && !good {
				return exitCode(1)
			}
			return err
		},
	}
}
