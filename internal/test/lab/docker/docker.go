//go:build linux

// Package docker runs a real Docker engine with Compose for tests and benchmarks. It must run inside tools/incus7, the isolated test
// environment. The engine has its own namespaces, so it doesn't change the machine's firewall and can't reach any registry. It shares /tmp and
// /var/tmp with the caller.
package docker

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
)

//go:embed dockerd.sh
var dockerdScript string

// environment is the complete environment of the engine and of the commands that Run starts.
var environment = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"}

// Docker is a running engine.
type Docker struct {
	pid     int
	workDir string
}

// Start starts an engine that runs until the test ends, and loads some of the lab's images into it. Each argument is either a repository, such
// as "library/probe", to load all its tags, or a single image as REPOSITORY:TAG.
func Start(t testing.TB, repositories ...string) *Docker {
	t.Helper()
	return StartWith(t, nil, repositories...)
}

// StartWith is like Start, but passes additional command-line options to dockerd.
func StartWith(t testing.TB, options []string, repositories ...string) *Docker {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("start Docker: %v", err)
		}
	}
	if os.Getenv("HOMELABOPS_LAB_ISOLATED") == "" {
		must(errors.New("run this in tools/incus7, as `make test-docker` does"))
	}

	system, err := image.Builder{Log: os.Stderr}.Build(t.Context(), image.Docker())
	must(err)
	workDir, err := os.MkdirTemp("/var/tmp", "docker-")
	must(err)
	log, err := os.Create(filepath.Join(workDir, "log"))
	must(err)
	defer log.Close()

	cmd := exec.Command("bash", append([]string{"-c", dockerdScript, "dockerd", workDir, system.Rootfs}, options...)...)
	cmd.Env = environment
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS, Unshareflags: unix.CLONE_NEWNS,
	}
	must(cmd.Start())
	t.Cleanup(func() {
		_, _ = cmd.Process.Kill(), cmd.Wait() // killing PID 1 kills every process in its namespace
		os.RemoveAll(workDir)
	})

	d := &Docker{cmd.Process.Pid, workDir}
	must(d.waitUntilReady(t.Context()))
	for _, repository := range repositories {
		must(d.loadImages(t.Context(), repository))
	}
	return d
}

// waitUntilReady waits up to a minute for the engine to respond. Its error includes the engine's log.
func (d *Docker) waitUntilReady(ctx context.Context) (err error) {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		if _, err = d.Run(ctx, "docker", "info"); err == nil {
			return nil
		}
	}
	log, _ := os.ReadFile(filepath.Join(d.workDir, "log"))
	return fmt.Errorf("%w\n%s", err, log)
}

// Pid returns the ID of the init process of the engine's namespaces, as the caller sees it.
func (d *Docker) Pid() int { return d.pid }

// Run runs a command in the engine's namespaces, as if on the Docker host, and returns its combined output.
func (d *Docker) Run(ctx context.Context, command ...string) (string, error) {
	ctx, stop := context.WithTimeout(ctx, 3*time.Minute)
	defer stop()
	cmd := exec.CommandContext(ctx, "nsenter", append([]string{"--target", strconv.Itoa(d.pid), "--mount", "--net", "--pid"}, command...)...)
	cmd.Env, cmd.WaitDelay = environment, time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%q: %w\n%s", command, err, out)
	}
	return string(out), err
}

// Compose runs `docker compose` on the compose.yaml in folder. Compose names the project after the folder.
func (d *Docker) Compose(ctx context.Context, folder string, arguments ...string) (string, error) {
	command := []string{"env", "PWD=" + folder, "docker", "compose", "--project-directory", folder, "--file", folder + "/compose.yaml"}
	return d.Run(ctx, append(command, arguments...)...)
}

// InNetwork calls do on a thread in the engine's network namespace. Sockets that do opens stay in that namespace after it returns.
func (d *Docker) InNetwork(do func() error) error {
	network, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", d.pid))
	if err != nil {
		return err
	}
	defer network.Close()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that Go discards the thread with the goroutine
		if err := unix.Setns(int(network.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- err
			return
		}
		done <- do()
	}()
	return <-done
}

// Dial opens a connection from the engine's network namespace.
func (d *Docker) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = d.InNetwork(func() (err error) {
		conn, err = (&net.Dialer{}).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// loadImages loads the lab's images that match name, which is a repository or REPOSITORY:TAG, together with their other releases.
func (d *Docker) loadImages(ctx context.Context, name string) (err error) {
	for _, recipe := range image.Officials() {
		if o, folder := recipe.Official, (image.Builder{}).Directory(recipe); o.Repository == name || o.Repository+":"+o.Tag == name {
			err = errors.Join(err, d.loadImage(ctx, folder, ".", o.Repository+":"+o.Tag))
			for tag := range o.Releases {
				err = errors.Join(err, d.loadImage(ctx, folder, tag, o.Repository+":"+tag))
			}
		}
	}
	return err
}

// loadImage loads a built image into Docker under the given name, with the same configuration and layer that the lab's registry serves. folder
// is the image's directory, and release is the subdirectory that contains the manifest, or "." for the recipe's main tag.
func (d *Docker) loadImage(ctx context.Context, folder, release, name string) error {
	var manifest struct {
		Config struct{ Digest string }
		Layers [1]struct{ Digest string }
	}
	text, err := os.ReadFile(filepath.Join(folder, release, image.ManifestFile))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the image %s is not built. Add a pattern for %s to HOMELABOPS_IMAGES, or name only the tags that you need",
			name, filepath.Base(folder))
	}
	if err = errors.Join(err, json.Unmarshal(text, &manifest)); err != nil {
		return err
	}

	// Pack the configuration and the layer into the archive format of `docker load`.
	config := filepath.Join(release, manifest.Config.Digest)
	layer := manifest.Layers[0].Digest
	archive := filepath.Join(d.workDir, "image.tar")
	list := fmt.Appendf(nil, `[{"Config": %q, "RepoTags": [%q], "Layers": [%q]}]`, config, name, layer)
	if err := os.WriteFile(filepath.Join(d.workDir, "manifest.json"), list, 0o644); err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, "tar", "-cf", archive, "-C", d.workDir, "manifest.json", "-C", folder, config, layer).CombinedOutput(); err != nil {
		return fmt.Errorf("pack %s: %w\n%s", name, err, out)
	}
	_, err = d.Run(ctx, "docker", "load", "--input", archive)
	return err
}
