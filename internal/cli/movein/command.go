// Package movein is `homelabops init`. It prints a configuration that moves the Compose projects of a home into stacks, with their data.
//
// It reads the files (find.go, project.go), Docker (docker.go) and the mounted folders (disk.go). fate.go then decides what becomes of each mount.
// resource.go and data.go turn that into arguments, check.go reads them as a plan would, and print.go writes them.
package movein

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
)

// Command returns the command init.
func Command() *cobra.Command {
	return &cobra.Command{
		Use:   "init [FOLDER]",
		Short: "Print a configuration that moves Compose projects in, with their data",
		Long: `Print a stack for each Compose project in and below FOLDER, which defaults to the current folder.
Comments say what becomes of the data, and what you have to check.

Run it on Docker's server, in the folder that will have main.tf. If the command docker works,
it is asked where the volumes are. Nothing is changed, and neither Incus nor root is needed.`,
		Example:           "  homelabops init /srv > main.tf",
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs),
		RunE:              run,
	}
}

func run(cmd *cobra.Command, arguments []string) error {
	folder := "."
	if len(arguments) > 0 {
		folder = arguments[0]
	}
	root, err := os.Getwd()
	if err != nil {
		return fmt.Errorf("could not find the current folder: %w", err)
	}

	var c configuration
	done := make(chan error, 1)
	go func() {
		var err error
		c, err = configure(cmd.Context(), folder, thisMachine(cmd.Context(), root))
		done <- err
	}()
	select {
	case err = <-done:
	case <-cmd.Context().Done(): // neither a parser nor a share that hangs heeds the context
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

// configuration is all that the command prints.
type configuration struct {
	comments
	resources []*resource
}

func configure(ctx context.Context, folder string, m machine) (configuration, error) {
	h, err := findHome(ctx, absolute(m.root, folder), m)
	if err != nil {
		return configuration{}, err
	}

	uses := usesOfOthers(h.projects, m)
	for _, p := range h.projects {
		uses = append(uses, p.uses(ctx, m)...)
	}

	c := configuration{comments: h.comments}
	if m.dockerError != nil {
		c.todof("Docker was not asked (%v), so anonymous volumes are not imported. It has one for each VOLUME of an image that the files don't mount. "+
			"Run this command as a user who may run `docker ps`, or see %s#find-the-data", m.dockerError, guide)
	}
	for _, p := range h.projects {
		r := newResource(p, uses, m)
		r.check(ctx)
		c.resources = append(c.resources, r)
	}

	checkPorts(c.resources)
	c.shareSecretLabels()
	c.nameReaders(uses)
	return c, ctx.Err()
}
