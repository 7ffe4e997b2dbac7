// Package movein implements `homelabops init`. It finds the Docker Compose projects below a folder, and prints a Terraform configuration that
// migrates each project, with its data, to a homelabops_stack resource.
//
// It inspects the Compose files (find.go, project.go), Docker's containers (docker.go) and the mounts (mount.go, disk.go, role.go).
// decision.go then decides how to migrate each mount.
// resource.go and data.go turn the decisions into arguments, check.go validates those as a plan would, backup.go adds the backup, and
// print.go writes them.
package movein

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
)

// Command returns the init command.
func Command() *cobra.Command {
	var envFiles []string
	cmd := &cobra.Command{
		Use:   "init [FOLDER]",
		Short: "Print a configuration that moves Compose projects in, with their data",
		Long: `Print a stack for each Compose project in and below FOLDER, which defaults to the current folder.
Each stack gets a nightly backup. Comments say what becomes of the data, and what you have to check.

Run it on Docker's server, in the folder that will have main.tf. If the command docker works,
it is asked where the volumes are. Nothing is changed, and neither Incus nor root is needed.`,
		Example:           "  homelabops init /srv > main.tf\n  homelabops init --env-file /srv/shared.env /srv > main.tf",
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs),
		RunE:              func(cmd *cobra.Command, arguments []string) error { return run(cmd, arguments, envFiles) },
	}
	cmd.Flags().StringArrayVar(&envFiles, "env-file", nil, "read variables for all projects from `FILE`, before their own .env (can be repeated)")
	return cmd
}

func run(cmd *cobra.Command, arguments, envFiles []string) error {
	folder := "."
	if len(arguments) > 0 {
		folder = arguments[0]
	}
	root, err := os.Getwd()
	if err != nil {
		return fmt.Errorf("could not find the current folder: %w", err)
	}

	for n, file := range envFiles {
		envFiles[n] = absolute(root, file)
		if !isFile(envFiles[n]) {
			return fmt.Errorf("--env-file is %q, but there is no such file", file)
		}
	}

	var c configuration
	done := make(chan error, 1)
	go func() {
		var err error
		c, err = buildConfiguration(cmd.Context(), folder, thisMachine(cmd.Context(), root, envFiles))
		done <- err
	}()
	select {
	case err = <-done:
	case <-cmd.Context().Done(): // don't wait: a slow parser or a hanging network share can't be cancelled
		err = cmd.Context().Err()
	}
	if err != nil {
		return err
	}

	if _, err := io.WriteString(cmd.OutOrStdout(), c.String()); err != nil {
		return fmt.Errorf("could not write the configuration: %w", err)
	}
	cmd.PrintErrln(c.summary())
	return nil
}

// configuration is the generated main.tf: general comments, and a resource for each project.
type configuration struct {
	comments
	resources []*resource
}

// buildConfiguration generates the configuration for the projects in and below folder.
func buildConfiguration(ctx context.Context, folder string, m machine) (configuration, error) {
	found, err := findProjects(ctx, absolute(m.configFolder, folder), m)
	if err != nil {
		return configuration{}, err
	}

	// Collect all mounts first, because how a folder is migrated depends on who else mounts it.
	mounts := mountsOfOtherContainers(found.projects, m)
	for _, p := range found.projects {
		mounts = append(mounts, p.inspectMounts(ctx, m)...)
	}

	c := configuration{comments: found.comments}
	if m.dockerError != nil {
		c.todof("Docker was not asked (%v), so anonymous volumes are not imported. It has one for each VOLUME of an image that the files don't mount. "+
			"Run this command as a user who may run `docker ps`, or see %s#find-the-data", m.dockerError, guideURL)
	}
	for _, p := range found.projects {
		r := newResource(p, mounts, m)
		r.translateOfelia(ofeliaZone(found.projects))
		r.validate(ctx)
		r.addBackup()
		c.resources = append(c.resources, r)
	}

	checkPorts(c.resources)
	c.shareSecretLabels()
	c.reportOutdatedReaders(mounts)
	return c, ctx.Err()
}
