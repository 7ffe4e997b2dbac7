package movein

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// This file queries the docker command for information that the Compose files lack: a project's anonymous volumes, and the options with
// which the project was started.

const (
	dockerTimeout = 30 * time.Second
	composeLabel  = "com.docker.compose."
)

// container holds the fields that are needed from the output of `docker inspect`.
type container struct {
	ID, Name string
	State    struct{ Running bool }
	Config   struct {
		Image  string
		Labels map[string]string
	}
	Mounts []dockerMount
}

type dockerMount struct {
	Type, Source, Destination string
	RW                        bool
}

// label returns the value of one of the labels that Compose sets, given its name without the prefix.
func (c container) label(name string) string { return c.Config.Labels[composeLabel+name] }

// projectOrName returns the container's Compose project, or the container's name if it belongs to no project.
func (c container) projectOrName() string {
	return cmp.Or(c.label("project"), strings.TrimPrefix(c.Name, "/"))
}

// pathsInLabel returns the comma-separated paths in a Compose label.
func (c container) pathsInLabel(label string) []string {
	return strings.FieldsFunc(c.label(label), func(r rune) bool { return r == ',' })
}

func (c container) composeFiles() []string { return c.pathsInLabel("project.config_files") }

// sourceOf returns the server path that is mounted at target in the container, or "" if there is none.
func (c container) sourceOf(target string) string {
	at := slices.IndexFunc(c.Mounts, func(m dockerMount) bool { return m.Destination == target })
	if at < 0 {
		return ""
	}
	return c.Mounts[at].Source
}

// listContainers returns the containers of all Compose services and all other running containers, newest first. It omits the one-off containers of
// `docker compose run`.
func listContainers(ctx context.Context) (all []container, err error) {
	ids, err := runDocker(ctx, "ps", "--all", "--quiet")
	if err != nil || len(ids) == 0 {
		return nil, err
	}

	text, err := runDocker(ctx, append([]string{"container", "inspect"}, strings.Fields(string(ids))...)...)
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(text, &all)
	return slices.DeleteFunc(all, func(c container) bool {
		isLeftOver := c.label("project") == "" && !c.State.Running
		return isLeftOver || c.label("oneoff") == "True"
	}), err
}

func dockerCommand(ctx context.Context, arguments ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "docker", arguments...)
	cmd.WaitDelay = time.Second
	return cmd
}

// runDocker runs a docker command with a timeout, and returns its output.
func runDocker(ctx context.Context, arguments ...string) ([]byte, error) {
	ctx, stop := context.WithTimeout(ctx, dockerTimeout)
	defer stop()

	out, err := dockerCommand(ctx, arguments...).Output()
	switch {
	case err == nil:
		return out, nil
	case errors.Is(err, exec.ErrNotFound):
		return nil, errors.New("there is no command docker")
	case ctx.Err() != nil:
		return nil, errors.New("it doesn't answer")
	}
	return nil, fmt.Errorf("`docker %s` failed: %w", arguments[0], err)
}

// isEmpty reports whether a folder in the container is known to be empty. It uses `docker cp`, because only root can read a volume's folder on the server.
func (c container) isEmpty(ctx context.Context, folder string) bool {
	ctx, stop := context.WithTimeout(ctx, dockerTimeout)
	defer stop()

	cmd := dockerCommand(ctx, "cp", "--follow-link", c.ID+":"+folder, "-")
	out, err := cmd.StdoutPipe()
	if err != nil || cmd.Start() != nil {
		return false
	}

	archive := tar.NewReader(out)
	_, first := archive.Next() // the folder itself
	_, second := archive.Next()
	hasNoEntries := first == nil && errors.Is(second, io.EOF)
	if !hasNoEntries {
		stop() // don't download the rest
	}
	return cmd.Wait() == nil && hasNoEntries
}
