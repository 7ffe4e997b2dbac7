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

// Only Docker knows the anonymous volumes of a project, and the options with which it was started.

const (
	dockerTimeout = 30 * time.Second
	composeLabel  = "com.docker.compose."
)

// container is a part of what `docker inspect` prints.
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

func (c container) label(name string) string { return c.Config.Labels[composeLabel+name] }

// owner returns its project, or its own name if it has none.
func (c container) owner() string { return cmp.Or(c.label("project"), strings.TrimPrefix(c.Name, "/")) }

// paths returns those in a label.
func (c container) paths(label string) []string {
	return strings.FieldsFunc(c.label(label), func(r rune) bool { return r == ',' })
}

func (c container) files() []string { return c.paths("project.config_files") }

// sourceOf returns the path of the server that is mounted at a path; empty for none.
func (c container) sourceOf(target string) string {
	at := slices.IndexFunc(c.Mounts, func(m dockerMount) bool { return m.Destination == target })
	if at < 0 {
		return ""
	}
	return c.Mounts[at].Source
}

// listContainers returns those of all services and the others that run, newest first.
func listContainers(ctx context.Context) (all []container, err error) {
	ids, err := askDocker(ctx, "ps", "--all", "--quiet")
	if err != nil || len(ids) == 0 {
		return nil, err
	}

	text, err := askDocker(ctx, append([]string{"container", "inspect"}, strings.Fields(string(ids))...)...)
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

func askDocker(ctx context.Context, arguments ...string) ([]byte, error) {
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

// isEmpty reports whether a folder of the container is known to be empty. On the server, only root can look into a volume.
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
	hasEnded := first == nil && errors.Is(second, io.EOF)
	if !hasEnded {
		stop()
	}
	return cmd.Wait() == nil && hasEnded
}
