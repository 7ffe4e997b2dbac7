//go:build linux

// Package docker runs a real Docker with Compose for tests and benchmarks, inside tools/incus7. It has namespaces of its own, so it changes no
// firewall, and reaches no registry. It shares /tmp and /var/tmp with its caller.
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
var dockerd string

var environment = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"}

// Docker is a running engine.
type Docker struct {
	pid  int
	work string
}

// Start starts an engine with the lab's images of some repositories, such as "library/probe", or of one tag. It ends with the test.
func Start(t testing.TB, repositories ...string) *Docker {
	t.Helper()
	return StartWith(t, nil, repositories...)
}

// StartWith is Start with further options of dockerd.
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
	work, err := os.MkdirTemp("/var/tmp", "docker-")
	must(err)
	log, err := os.Create(filepath.Join(work, "log"))
	must(err)
	defer log.Close()
	cmd := exec.Command("bash", append([]string{"-c", dockerd, "dockerd", work, system.Rootfs}, options...)...)
	cmd.Env = environment
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS, Unshareflags: unix.CLONE_NEWNS,
	}
	must(cmd.Start())
	t.Cleanup(func() {
		_, _ = cmd.Process.Kill(), cmd.Wait() // with process 1, all of its namespace end
		os.RemoveAll(work)
	})
	d := &Docker{cmd.Process.Pid, work}
	must(d.await(t.Context()))
	for _, repository := range repositories {
		must(d.loadAll(t.Context(), repository))
	}
	return d
}

func (d *Docker) await(ctx context.Context) (err error) {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		if _, err = d.Run(ctx, "docker", "info"); err == nil {
			return nil
		}
	}
	log, _ := os.ReadFile(filepath.Join(d.work, "log"))
	return fmt.Errorf("%w\n%s", err, log)
}

// Pid returns the first process of the engine's namespaces.
func (d *Docker) Pid() int { return d.pid }

// Run runs a command on Docker's server, and returns what it prints.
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

// Compose runs Compose for the project in a folder, whose name it takes.
func (d *Docker) Compose(ctx context.Context, folder string, arguments ...string) (string, error) {
	command := []string{"env", "PWD=" + folder, "docker", "compose", "--project-directory", folder, "--file", folder + "/compose.yaml"}
	return d.Run(ctx, append(command, arguments...)...)
}

// InNetwork calls do on a thread in the network of Docker's server. Sockets stay in the network in which they were opened.
func (d *Docker) InNetwork(do func() error) error {
	network, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", d.pid))
	if err != nil {
		return err
	}
	defer network.Close()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		if err := unix.Setns(int(network.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- err
			return
		}
		done <- do()
	}()
	return <-done
}

// Dial connects from the network of Docker's server.
func (d *Docker) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = d.InNetwork(func() (err error) {
		conn, err = (&net.Dialer{}).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

func (d *Docker) loadAll(ctx context.Context, name string) (err error) {
	for _, recipe := range image.Officials() {
		if o, folder := recipe.Official, (image.Builder{}).Directory(recipe); o.Repository == name || o.Repository+":"+o.Tag == name {
			err = errors.Join(err, d.load(ctx, folder, ".", o.Repository+":"+o.Tag))
			for tag := range o.Releases {
				err = errors.Join(err, d.load(ctx, folder, tag, o.Repository+":"+tag))
			}
		}
	}
	return err
}

// load gives Docker the same configuration and the same layer that the lab's registry serves. release is the folder with the manifest.
func (d *Docker) load(ctx context.Context, folder, release, name string) error {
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
	config := filepath.Join(release, manifest.Config.Digest)
	layer := manifest.Layers[0].Digest
	archive := filepath.Join(d.work, "image.tar")
	list := fmt.Appendf(nil, `[{"Config": %q, "RepoTags": [%q], "Layers": [%q]}]`, config, name, layer)
	if err := os.WriteFile(filepath.Join(d.work, "manifest.json"), list, 0o644); err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, "tar", "-cf", archive, "-C", d.work, "manifest.json", "-C", folder, config, layer).CombinedOutput(); err != nil {
		return fmt.Errorf("pack %s: %w\n%s", name, err, out)
	}
	_, err = d.Run(ctx, "docker", "load", "--input", archive)
	return err
}
