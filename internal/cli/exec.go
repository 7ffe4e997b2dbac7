package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/files"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

type execFlags struct {
	user, folder, index string
	variables           []string
	noTerminal          bool
}

func execCommand(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "exec [flags] NAME [SERVICE] -- COMMAND [ARGUMENT...]",
		Short:   "Run a command as the service's user, with its folder and variables",
		Example: "  homelabops exec shop web -- sh\n  homelabops exec -T shop db -- pg_dumpall -U postgres >dump.sql",
		Args: func(cmd *cobra.Command, words []string) error {
			dash := max(cmd.ArgsLenAtDash(), 0)
			return cmp.Or(takes(1, 2)(cmd, words[:dash]), takes(1, len(words))(cmd, words[dash:]))
		},
		ValidArgsFunction: s.complete(2),
	}
	var f execFlags
	cmd.Flags().StringVarP(&f.user, "user", "u", "", "run as `USER[:GROUP]`, by name or number")
	cmd.Flags().StringVarP(&f.folder, "workdir", "w", "", "run in this folder")
	cmd.Flags().StringArrayVarP(&f.variables, "env", "e", nil, "set a variable: `NAME=VALUE`, or NAME for its value here")
	cmd.Flags().BoolVarP(&f.noTerminal, "no-tty", "T", false, "give the command no terminal")
	cmd.Flags().StringVar(&f.index, "index", "", indexUsage)
	hasInput := cmd.Flags().BoolP("interactive", "i", true, "pass on the input")
	hasTerminal := cmd.Flags().BoolP("tty", "t", true, "give the command a terminal, if this is one")

	cmd.RunE = s.connected(func(ctx context.Context, on server, words []string) error {
		dash := cmd.ArgsLenAtDash()
		r, err := on.findOne(ctx, words[:dash], f.index)
		if err != nil {
			return err
		}
		if !r.Running() {
			return fmt.Errorf("%s is %s, and a command needs a running instance. `logs` and `cp` still work", r.Name, strings.ToLower(r.Status))
		}
		post, err := f.request(ctx, on, r, words[dash:])
		if err != nil {
			return err
		}

		console := incus.Console{In: cmd.InOrStdin(), Out: cmd.OutOrStdout(), Err: cmd.ErrOrStderr()}
		if !*hasInput {
			console.In = strings.NewReader("")
		}
		return on.attach(ctx, r, post, console, *hasTerminal && !f.noTerminal)
	})
	return cmd
}

func (f execFlags) request(ctx context.Context, on server, r replica, command []string) (incus.ExecPost, error) {
	user := cmp.Or(f.user, r.user())
	launch, hasLauncher := launcher.Parse(r.Config[launcher.Key])
	post := incus.ExecPost{Command: command, Environment: map[string]string{}}
	for _, text := range f.variables {
		name, value, isSet := strings.Cut(text, "=")
		if !isSet {
			value, isSet = os.LookupEnv(name)
		}
		if isSet {
			post.Environment[name] = value
		}
	}

	if !hasLauncher {
		account, err := on.accountOf(ctx, r, user)
		post.User, post.Group = uint32(account.UID), uint32(account.GID)
		post.Cwd = cmp.Or(f.folder, r.Config["oci.cwd"])
		return post, err
	}

	variables := map[string]string{}
	maps.Copy(variables, launch.Variables)
	maps.Copy(variables, post.Environment)
	launch.Variables = variables
	launch.User = user
	launch.Dir = cmp.Or(f.folder, launch.Dir, r.Config["oci.cwd"])
	post.Environment = map[string]string{launcher.Variable: launch.Text()}
	post.Command = append([]string{launcher.Path, launcher.Exec}, command...)
	return post, nil
}

// user returns as whom the software starts.
func (r replica) user() string {
	launch, _ := launcher.Parse(r.Config[launcher.Key])
	return cmp.Or(launch.User, cmp.Or(r.Config["oci.uid"], "0")+":"+cmp.Or(r.Config["oci.gid"], "0"))
}

func (s server) accountOf(ctx context.Context, r replica, user string) (files.Owner, error) {
	if user == "0:0" {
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
	account, err := launcher.FindAccount(user, nil, string(passwd), string(group))
	if err != nil {
		return files.Owner{}, err
	}
	return files.Owner{UID: account.UID, GID: account.GID}, nil
}

func (s server) attach(ctx context.Context, r replica, post incus.ExecPost, console incus.Console, wantsTerminal bool) error {
	keyboard, hasKeyboard := terminalOf(console.In)
	screen, hasScreen := terminalOf(console.Out)
	ending := "\n"
	if wantsTerminal && hasKeyboard && hasScreen {
		before, err := term.MakeRaw(keyboard)
		if err != nil {
			return err
		}
		defer func() { _ = term.Restore(keyboard, before) }()

		ending = "\r\n"
		post.Environment["TERM"] = cmp.Or(post.Environment["TERM"], "xterm") // as in Docker: few images know others
		console.Window = func() incus.Window {
			width, height, _ := term.GetSize(screen) // a serial line has none
			return incus.Window{Width: cmp.Or(width, 80), Height: cmp.Or(height, 24)}
		}
	}

	code, err := s.Client.AttachInstance(ctx, r.Name, post, console)
	if errors.Is(err, incus.ErrCommandNotFound) { // Incus says so after the codes 126 and 127
		if post.Command[0] != launcher.Path { // the launcher has said why
			fmt.Fprintf(console.Err, "Error: %s could not find or run the command%s", r.Name, ending)
		}
		return exitCode(cmp.Or(max(code, 0), 127))
	}
	if err != nil {
		return err
	}
	return exitCode(code)
}
