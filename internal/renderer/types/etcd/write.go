package etcd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/certificate"
)

// staged is the temporary path of the configuration. The complete file is renamed to Path, so that etcd never reads an
// incomplete one.
const staged = "/etc/etcd/.homelab-ops-etcd.yaml.new"

// readConfiguration returns the instance's configuration, or nil if there is none.
func readConfiguration(ctx context.Context, machine renderer.Machine, instance string) (*configuration, error) {
	text, _, err := machine.ReadFile(ctx, instance, Path)
	if err != nil {
		return nil, fmt.Errorf("could not read %s: %w", Path, err)
	}
	if text == "" {
		return nil, nil
	}
	c, err := parseConfiguration(text)
	if err != nil {
		return nil, err
	}
	return &c, nil
}

// write writes the instance's certificate and configuration, then starts etcd.
func write(ctx context.Context, machine renderer.Machine, a renderer.App, self renderer.Peer, c configuration) error {
	if tls, ok := certificate.Given(a.Params); ok {
		files, err := tls.IssueAt(app.Identity{App: a.Name, Replica: self.Replica, Node: self.Node, Instance: self.Instance, Generation: self.Generation}, self.Addresses, time.Now())
		if err != nil {
			return err
		}
		uid, gid, err := owner(ctx, machine, self.Instance)
		if err != nil {
			return err
		}
		for _, f := range files {
			f.UID, f.GID = uid, gid
			if err := machine.PushFile(ctx, self.Instance, f); err != nil {
				return fmt.Errorf("could not write %s: %w", f.Path, err)
			}
		}
	}
	text, err := c.text()
	if err != nil {
		return err
	}
	if err := machine.PushFile(ctx, self.Instance, renderer.File{Path: staged, Content: text, Mode: 0o644}); err != nil {
		return fmt.Errorf("could not write %s: %w", staged, err)
	}
	// The command may be retried after a lost response, so it must succeed if the file was already moved.
	_, err = execute(ctx, machine, self.Instance, "sh", "-c", `if [ -e "$1" ]; then mv -f -- "$1" "$2"; fi; test -e "$2"`, "sh", staged, Path)
	if errors.Is(err, incus.ErrCommandNotFound) { // the official image has no shell; writing directly is safe because etcd starts afterwards
		err = machine.PushFile(ctx, self.Instance, renderer.File{Path: Path, Content: text})
	}
	if err != nil {
		return fmt.Errorf("could not move %s into place: %w", Path, err)
	}
	return start(ctx, machine, self.Instance)
}

// program is the path of etcd in the official container image.
const program = "/usr/local/bin/etcd"

// waiting is a placeholder command for a new container: etcd can't be configured until the container is running and has an
// address. The official image has no shell, so the command runs an idle etcd gateway.
var waiting = []string{program, "gateway", "start", "--listen-addr=127.0.0.1:23790", "--endpoints=127.0.0.1:2379"}

// start switches the container's command to etcd. It does nothing for system images, which start etcd themselves.
func start(ctx context.Context, machine renderer.Machine, instance string) error {
	if err := machine.SetCommand(ctx, instance, []string{program, "--config-file=" + Path}); err != nil {
		return fmt.Errorf("could not start etcd: %w", err)
	}
	return nil
}

// owner returns the user and group of etcd, or root if the image has no such user.
func owner(ctx context.Context, machine renderer.Machine, instance string) (uid, gid int, err error) {
	result, err := execute(ctx, machine, instance, "sh", "-c", "id etcd >/dev/null 2>&1 || exit 0; id -u etcd; id -g etcd")
	if errors.Is(err, incus.ErrCommandNotFound) {
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, fmt.Errorf("could not find the user that etcd runs as: %w", err)
	}
	words := strings.Fields(string(result.Stdout))
	if len(words) == 0 {
		return 0, 0, nil
	}
	if len(words) == 2 {
		uid, err = strconv.Atoi(words[0])
		if err == nil {
			gid, err = strconv.Atoi(words[1])
		}
	} else {
		err = errors.New("expected two numbers")
	}
	if err != nil {
		return 0, 0, fmt.Errorf("could not find the user that etcd runs as: id returned %q: %w", result.Stdout, err)
	}
	return uid, gid, nil
}

// restart restarts etcd. In a system image, the init system starts etcd again after it has stopped.
func restart(ctx context.Context, machine renderer.Machine, instance string) error {
	_, err := execute(ctx, machine, instance, "sh", "-c", "kill $(pidof etcd)")
	if errors.Is(err, incus.ErrCommandNotFound) { // the official image has no shell, so force a restart by changing the command
		if err = machine.SetCommand(ctx, instance, waiting); err == nil {
			err = start(ctx, machine, instance)
		}
	}
	if err != nil {
		return fmt.Errorf("could not restart etcd: %w", err)
	}
	return nil
}

// commandTimeout is the timeout of a command. It is only reached if the instance's node is offline.
const commandTimeout = 30 * time.Second

// execute runs a command that is safe to repeat. It returns an error if the exit code isn't 0.
func execute(ctx context.Context, machine renderer.Machine, instance string, command ...string) (incus.ExecResult, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	result, err := renderer.ExecRepeatable(ctx, func(ctx context.Context) (incus.ExecResult, error) {
		return machine.Exec(ctx, instance, incus.ExecPost{Command: command})
	})
	switch {
	case err != nil:
		return result, err
	case result.ExitCode != 0:
		return result, fmt.Errorf("exit code %d: %s", result.ExitCode, strings.TrimSpace(string(result.Stderr)))
	}
	return result, nil
}
