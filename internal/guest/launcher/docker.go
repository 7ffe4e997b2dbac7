//go:build linux

package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file connects a service that mounts Docker's socket to the agent of homelabops_docker_socket, which emulates the Docker API. An Incus proxy device
// provides the agent's socket at launcher.DockerSocket.

// dockerTimeout is how long the launcher waits for the agent. The program then starts anyway, because a reverse proxy can still serve the routes in its
// configuration files.
const dockerTimeout = 15 * time.Second

// connectDocker creates a symbolic link to the socket at each of the paths, and waits until the agent responds. The wait is for programs that try to
// connect only once.
func connectDocker(paths []string) error {
	for _, file := range paths {
		if err := onWritableRoot(func() error { return linkDocker(file) }); err != nil {
			return fmt.Errorf("could not put Docker's socket at %s: %w", file, err)
		}
	}

	err := pingDocker()
	for end := time.Now().Add(dockerTimeout); err != nil && time.Now().Before(end); err = pingDocker() {
		sleepUnlessStopped(100 * time.Millisecond)
	}
	warnOnError("reach the agent of homelabops_docker_socket", err)
	return nil
}

// linkDocker makes file a symbolic link to the socket. It never replaces an existing file, which may be in a folder mounted from the server.
func linkDocker(file string) error {
	if target, _ := os.Readlink(file); target == launcher.DockerSocket || file == launcher.DockerSocket {
		return nil
	}
	if err := os.MkdirAll(path.Dir(file), 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return os.Symlink(launcher.DockerSocket, file)
}

// pingDocker returns nil if the agent responds to a request. Connecting is not enough, because Incus accepts a connection even if the agent is down.
func pingDocker() error {
	conn, err := net.Dial("unix", launcher.DockerSocket)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	_ = conn.SetDeadline(time.Now().Add(time.Second))
	_, _ = io.WriteString(conn, "GET /_ping HTTP/1.0\r\n\r\n") // if the write fails, so does the read
	_, err = conn.Read(make([]byte, 1))
	return err
}
