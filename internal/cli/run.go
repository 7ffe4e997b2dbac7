package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/kballard/go-shellquote"
	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/task"
)

// runFlags holds the flags of `homelabops run`, which runs a job or a one-off command, like `docker compose run`.
type runFlags struct {
	execFlags
	entrypoint           string
	envFiles             []string
	noDeps, isQuiet, yes bool
}

func runCommand(s *serverOptions) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run [flags] NAME [SERVICE] [--] [COMMAND [ARGUMENT...]]",
		Short: "Run a job, or a command in a temporary copy of a service",
		Long: `Run a job, or a command in a temporary copy of a service or an App. The copy has
the same image, variables, secrets, mounts and networks, but publishes no port.
It also works while the service is stopped or keeps crashing.`,
		Example:           "  homelabops run shop dump\n  homelabops run shop web -- php occ maintenance:repair",
		ValidArgsFunction: s.completeNames(2),
	}
	var f runFlags
	f.addTo(cmd)
	cmd.Flags().Lookup("index").Usage = "number or node of the replica (default: the first)"
	cmd.Flags().StringVar(&f.entrypoint, "entrypoint", "", "replace the entrypoint")
	cmd.Flags().StringArrayVar(&f.envFiles, "env-from-file", nil, "set the variables in a `FILE`")
	cmd.Flags().BoolVar(&f.noDeps, "no-deps", false, "don't run the jobs that a job depends on")
	cmd.Flags().BoolVarP(&f.isQuiet, "quiet", "q", false, "print only the command's output")
	cmd.Flags().BoolVarP(&f.yes, "yes", "y", false, "don't ask before the command gets the data of a running database")
	cmd.Flags().Bool("rm", true, "delete the container afterwards, which always happens")
	_ = cmd.Flags().SetAnnotation("entrypoint", mayBeEmpty, []string{"true"}) // the flag exists
	addRefusedRunFlags(cmd)

	cmd.Args = func(cmd *cobra.Command, words []string) error {
		return cmp.Or(f.split(cmd, words), refuseRunFlags(cmd))
	}
	cmd.RunE = s.withServer(func(ctx context.Context, on server, words []string) error {
		if err := f.findService(ctx, on, words); err != nil {
			return err
		}
		run, err := f.describe(cmd)
		if err != nil {
			return err
		}
		run.Attach = func(ctx context.Context, e task.Execution) (int, error) {
			flags := f.execFlags
			if e.IsDependency {
				flags.hasInput, flags.noTerminal = false, true
			}
			err := flags.attach(ctx, cmd, on, e.Instance, e.Post)
			if code, hasEnded := errors.AsType[exitCode](err); hasEnded {
				return int(code), nil
			}
			return 0, err
		}

		runner := on.taskRunner(cmd)
		if f.isQuiet {
			runner = task.NewRunner(on.Connection, func(string) {})
		}
		status, err := runner.Run(ctx, run)
		return cmp.Or(err, error(exitCode(status)))
	})
	return cmd
}

// describe converts the flags and the arguments.
func (f *runFlags) describe(cmd *cobra.Command) (run task.Run, err error) {
	run = task.Run{
		Name: f.target[0], Service: cmp.Or(f.target[1:]...), Index: f.index, Command: f.command, User: f.user, Dir: f.folder, NoDeps: f.noDeps,
		Variables: map[string]string{}, Confirm: func(warning string) error { return f.confirm(cmd, warning) },
	}
	if len(f.envFiles) > 0 {
		run.Variables, err = dotenv.GetEnvFromFile(nil, f.envFiles)
		if err != nil {
			return run, err
		}
	}
	maps.Copy(run.Variables, f.environment())

	if !cmd.Flags().Changed("entrypoint") {
		return run, nil
	}
	words, err := shellquote.Split(f.entrypoint)
	if err != nil {
		return run, fmt.Errorf("--entrypoint is no command line: %w", err)
	}
	if len(words)+len(f.command) == 0 {
		return run, errors.New("--entrypoint is empty, and there is no command. Give one of the two")
	}
	run.Entrypoint = append([]string{}, words...)
	return run, nil
}

// confirm asks on the terminal. Piped input belongs to the command, so it is never taken for an answer.
func (f *runFlags) confirm(cmd *cobra.Command, warning string) error {
	const advice = "Use `homelabops exec` for a client, or stop the database with running = false for a repair"
	if f.yes {
		return nil
	}
	if _, isTerminal := terminalOf(cmd.InOrStdin()); !isTerminal {
		return fmt.Errorf("%s. %s. To run it anyway, add --yes", warning, advice)
	}

	cmd.PrintErrf("Warning: %s.\n%s.\nRun it anyway? [y/N] ", warning, advice)
	answers := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-cmd.Context().Done():
		return cmd.Context().Err()
	case answer := <-answers:
		if answer != "y" && answer != "yes" {
			return errors.New("nothing was run")
		}
		return nil
	}
}

// refusedRunFlags lists the flags of `docker compose run` that have no counterpart, with what to do instead.
var refusedRunFlags = []struct {
	name, short, instead string
	isSwitch             bool
}{
	{"detach", "d", "The container ends with this command, so use nohup or tmux for a long run", true},
	{"publish", "p", "A run publishes no port", false},
	{"service-ports", "P", "A run publishes no port", true},
	{"use-aliases", "", "A run takes no name from its service", true},
	{"name", "", "A run takes no name", false},
	{"volume", "v", "Pipe the data into the command, copy it with `homelabops cp`, or add a job with that mount", false},
	{"build", "", "A run has the image that is deployed", true},
	{"pull", "", "A run has the image that is deployed", false},
}

func addRefusedRunFlags(cmd *cobra.Command) {
	for _, refused := range refusedRunFlags {
		cmd.Flags().StringP(refused.name, refused.short, "", "")
		flag := cmd.Flags().Lookup(refused.name)
		flag.Hidden = true
		if refused.isSwitch {
			flag.NoOptDefVal = "true"
		}
	}
}

func refuseRunFlags(cmd *cobra.Command) error {
	for _, refused := range refusedRunFlags {
		if cmd.Flags().Changed(refused.name) {
			return fmt.Errorf("there is no --%s. %s", refused.name, refused.instead)
		}
	}
	return nil
}
