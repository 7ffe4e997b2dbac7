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

// dockerLimit bounds the wait for the socket. A proxy can still serve the routes in its files without it.
const dockerLimit = 15 * time.Second

// connectDocker links the mounts of Docker's socket, and waits until that answers. Some programs try only once.
func connectDocker(paths []string) error {
	for _, file := range paths {
		if err := onWritableRoot(func() error { return linkDocker(file) }); err != nil {
			return fmt.Errorf("could not put Docker's socket at %s: %w", file, err)
		}
	}

	err := pingDocker()
	for end := time.Now().Add(dockerLimit); err != nil && time.Now().Before(end); err = pingDocker() {
		sleepUnlessStopped(100 * time.Millisecond)
	}
	note("reach the agent of homelabops_docker_socket", err)
	return nil
}

// linkDocker replaces no file, because that may be in a folder of the server.
func linkDocker(file string) error {
	if target, _ := os.Readlink(file); target == launcher.DockerSocket || file == launcher.DockerSocket {
		return nil
	}
	if err := os.MkdirAll(path.Dir(file), 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return os.Symlink(launcher.DockerSocket, file)
}

// pingDocker needs an answer, because Incus accepts a connection even if the agent is down.
func pingDocker() error {
	conn, err := net.Dial("unix", launcher.DockerSocket)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	_ = conn.SetDeadline(time.Now().Add(time.Second))
	_, _ = io.WriteString(conn, "GET /_ping HTTP/1.0\r\n\r\n") // the read fails too
	_, err = conn.Read(make([]byte, 1))
	return err
}
