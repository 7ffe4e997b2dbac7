package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/files"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// execFlags holds the flags and arguments of `homelabops exec`, which runs a command in a workload's instance, like `docker compose exec`. `homelabops
// run` has them too.
type execFlags struct {
	user, folder, index               string
	variables                         []string
	noTerminal, hasInput, hasTerminal bool

	target, command []string // target is NAME [SERVICE]
}

func (f *execFlags) addTo(cmd *cobra.Command) {
	cmd.Flags().SetInterspersed(false) // flags after NAME may belong to the command, so leave them to splitAtDash
	cmd.Flags().StringVarP(&f.user, "user", "u", "", "run as `USER[:GROUP]`, by name or number")
	cmd.Flags().StringVarP(&f.folder, "workdir", "w", "", "run in this folder")
	cmd.Flags().StringArrayVarP(&f.variables, "env", "e", nil, "set a variable: `NAME=VALUE`, or NAME for its value here")
	cmd.Flags().BoolVarP(&f.noTerminal, "no-tty", "T", false, "give the command no terminal")
	cmd.Flags().StringVar(&f.index, "index", "", indexUsage)
	cmd.Flags().BoolVarP(&f.hasInput, "interactive", "i", true, "pass on the input")
	cmd.Flags().BoolVarP(&f.hasTerminal, "tty", "t", true, "give the command a terminal, if this is one")
}

// split sets f.target and f.command.
func (f *execFlags) split(cmd *cobra.Command, words []string) (err error) {
	f.target, f.command, err = splitAtDash(cmd, words)
	return cmp.Or(err, argsBetween(1, 2)(cmd, f.target))
}

// findService completes f.target. Without "--", the word after NAME may be either a service or the command. Only the server's list of services can decide
// that.
func (f *execFlags) findService(ctx context.Context, on server, words []string) error {
	if hasDash := len(f.target)+len(f.command) != len(words); hasDash || len(f.command) == 0 {
		return nil
	}
	found, err := on.findReplicas(ctx, f.target[0])
	if err == nil {
		f.target, f.command = found.withService(f.target, f.command)
	}
	return err
}

// environment returns the variables of the flag -e.
func (f *execFlags) environment() map[string]string {
	all := map[string]string{}
	for _, text := range f.variables {
		name, value, isSet := strings.Cut(text, "=")
		if !isSet {
			value, isSet = os.LookupEnv(name)
		}
		if isSet {
			all[name] = value
		}
	}
	return all
}

// attach runs a command with the input and the terminal that the flags ask for, and returns its exit status as an exitCode.
func (f *execFlags) attach(ctx context.Context, cmd *cobra.Command, on server, instance string, post incus.ExecPost) error {
	console := incus.Console{In: cmd.InOrStdin(), Out: cmd.OutOrStdout(), Err: cmd.ErrOrStderr()}
	if !f.hasInput {
		console.In = strings.NewReader("")
	}
	return on.attach(ctx, instance, post, console, f.hasTerminal && !f.noTerminal)
}

func execCommand(s *serverOptions) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "exec [flags] NAME [SERVICE] [--] COMMAND [ARGUMENT...]",
		Short:             "Run a command as the service's user, with its folder and variables",
		Example:           "  homelabops exec shop web sh\n  homelabops exec -T shop db pg_dumpall -U postgres >dump.sql",
		ValidArgsFunction: s.completeNames(2),
	}
	var f execFlags
	f.addTo(cmd)
	cmd.Args = func(cmd *cobra.Command, words []string) error {
		return cmp.Or(f.split(cmd, words), argsBetween(1, len(words))(cmd, f.command))
	}

	cmd.RunE = s.withServer(func(ctx context.Context, on server, words []string) error {
		if err := f.findService(ctx, on, words); err != nil {
			return err
		}
		r, err := on.findReplica(ctx, f.target, f.index)
		if err != nil {
			return err
		}
		if len(f.command) == 0 {
			return fmt.Errorf("usage: %s", cmd.UseLine())
		}
		if !r.Running() {
			return fmt.Errorf("%s is %s, and a command needs a running instance. `run`, `logs` and `cp` still work", r.Name, strings.ToLower(r.Status))
		}

		post, err := f.request(ctx, on, r, f.command)
		if err != nil {
			return err
		}
		return f.attach(ctx, cmd, on, r.Name, post)
	})
	return cmd
}

// splitAtDash splits the arguments from NAME onwards into the target (NAME [SERVICE]) and the command, and parses any flags between NAME and "--". If
// there is no "--", or the first one belongs to the command, all words after NAME are returned as the command.
func splitAtDash(cmd *cobra.Command, words []string) (target, command []string, err error) {
	words = slices.Clone(words)
	dash := slices.Index(words, "--")
	flags := cmd.Flags()
	flags.SetInterspersed(true)

	// The "--" is our separator if it is preceded only by valid flags and at most two names. ParseAll checks that without setting the flags.
	isSeparator := dash >= 0 && flags.ParseAll(words[:dash], func(*pflag.Flag, string) error { return nil }) == nil && flags.NArg() <= 2
	if !isSeparator {
		nameEnd := min(len(words), 1) // words may be empty
		return words[:nameEnd], words[nameEnd:], nil
	}
	err = flags.Parse(words[:dash])
	return flags.Args(), words[dash+1:], err
}

// withService moves the first word of command to target if that word is a service name. In a stack with several services, the word is always taken
// as a service name, because SERVICE may only be omitted if there is just one.
func (all replicas) withService(target, command []string) (newTarget, newCommand []string) {
	services := all.distinctValues(replica.service)
	if len(services) > 1 || slices.Contains(services, command[0]) {
		return []string{target[0], command[0]}, command[1:]
	}
	return target, command
}

// request builds the Incus request that runs command with the user, directory and environment of the replica's main process. If the instance uses the
// launcher (the provider's wrapper that starts the main process), the command runs through the launcher too.
func (f *execFlags) request(ctx context.Context, on server, r replica, command []string) (incus.ExecPost, error) {
	user := cmp.Or(f.user, r.processUser())
	launch, hasLauncher := launcher.Parse(r.Config[launcher.Key])
	post := incus.ExecPost{Command: command, Environment: f.environment()}
	if !hasLauncher {
		account, err := on.accountOf(ctx, r, user)
		post.User, post.Group = uint32(account.UID), uint32(account.GID)
		post.Cwd = cmp.Or(f.folder, r.Config["oci.cwd"])
		return post, err
	}

	// The launcher reads its settings from an environment variable, and applies the user, the directory and the variables itself.
	variables := map[string]string{}
	maps.Copy(variables, launch.Variables)
	maps.Copy(variables, post.Environment)
	launch.Variables = variables
	launch.User = user
	if f.user != "" {
		launch.UserGroups = nil
	}
	launch.Dir = cmp.Or(f.folder, launch.Dir, r.Config["oci.cwd"])
	post.Environment = map[string]string{launcher.Variable: launch.Text()}
	post.Command = append([]string{launcher.Path, launcher.Exec}, command...)
	return post, nil
}

// processUser returns the USER[:GROUP] as which the replica's main process starts.
func (r replica) processUser() string {
	launch, _ := launcher.Parse(r.Config[launcher.Key])
	return cmp.Or(launch.User, cmp.Or(r.Config["oci.uid"], "0")+":"+cmp.Or(r.Config["oci.gid"], "0"))
}

// accountOf resolves USER[:GROUP] to numeric IDs, using the instance's /etc/passwd and /etc/group.
func (s server) accountOf(ctx context.Context, r replica, user string) (files.Owner, error) {
	if user == "0:0" { // root needs no lookup
		return files.Owner{}, nil
	}

	passwd, err := s.Client.ReadInstanceFiles(ctx, r.Name, "/etc/passwd")
	if err != nil {
		return files.Owner{}, err
	}
	group, err := s.Client.ReadInstanceFiles(ctx, r.Name, "/etc/group")
	if err != nil {
		return files.Owner{}, err
	}
	account, err := launcher.FindAccount(user, nil, string(passwd), string(group)) // nil: no additional groups
	if err != nil {
		return files.Owner{}, err
	}
	return files.Owner{UID: account.UID, GID: account.GID}, nil
}

// attach runs a command in an instance, connected to console, and returns its exit status as an exitCode. The command gets a terminal only
// if wantsTerminal is set and both input and output are terminals.
func (s server) attach(ctx context.Context, instance string, post incus.ExecPost, console incus.Console, wantsTerminal bool) error {
	stdin, stdinIsTerminal := terminalOf(console.In)
	stdout, stdoutIsTerminal := terminalOf(console.Out)
	newline := "\n"
	if wantsTerminal && stdinIsTerminal && stdoutIsTerminal {
		before, err := term.MakeRaw(stdin)
		if err != nil {
			return err
		}
		defer func() { _ = term.Restore(stdin, before) }()

		newline = "\r\n"
		post.Environment["TERM"] = cmp.Or(post.Environment["TERM"], "xterm") // Docker's default; few images know other terminal types
		console.Window = func() incus.Window {
			width, height, _ := term.GetSize(stdout) // a serial line reports no size
			return incus.Window{Width: cmp.Or(width, 80), Height: cmp.Or(height, 24)}
		}
	}

	code, err := s.Client.AttachInstance(ctx, instance, post, console)
	if errors.Is(err, incus.ErrCommandNotFound) { // Incus returns this error for the exit codes 126 and 127
		if post.Command[0] != launcher.Path { // the launcher prints its own message
			fmt.Fprintf(console.Err, "Error: %s could not find or run the command%s", instance, newline)
		}
		return exitCode(cmp.Or(max(code, 0), 127)) // without a positive code, use the shell's code for "command not found"
	}
	if err != nil {
		return err
	}
	return exitCode(code)
}
