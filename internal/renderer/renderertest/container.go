//go:build lab

package renderertest

import (
	"context"
	"errors"
	"maps"
	"net"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/probe"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// Container is an App's instance on the test server of package lab. It implements renderer.Machine.
type Container struct {
	Client *incus.Client
	Prober *probe.Prober
	Target renderer.Target
}

// startTimeout is the timeout of Deploy and Eventually.
const startTimeout = 60 * time.Second

// Deploy creates a container of an App and waits until it has an address, but not until it is healthy.
func Deploy(t testing.TB, r renderer.Renderer, a renderer.App, image string) *Container {
	t.Helper()
	l := lab.Attach(t)
	project := l.Project(t)
	client, err := incus.New(incus.Config{Address: "unix://" + l.Socket(), Project: project})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	c := &Container{Client: client, Prober: &probe.Prober{Server: client}, Target: renderer.Target{Instance: app.InstanceName(a.Name, true, "0", 0)}}
	spec := Desired(t, r, a)
	alias := l.Image(t, image) // its build doesn't count for the timeout
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	name := c.Target.Instance
	issued := c.identify(ctx, t, r, a, spec)
	c.wait(ctx, t, "create")(client.CreateInstance(ctx, incus.InstancesPost{
		Name:        name,
		Source:      incus.InstanceSource{Type: "image", Alias: alias},
		InstancePut: incus.InstancePut{Config: spec.Config, Devices: spec.Devices, Profiles: spec.Profiles},
	}))
	for _, files := range [][]renderer.File{spec.Files, spec.InPlace.Files, issued} {
		for _, f := range files {
			if err := c.PushFile(ctx, name, f); err != nil {
				t.Fatal(err)
			}
		}
	}
	c.wait(ctx, t, "start")(client.UpdateInstanceState(ctx, name, incus.InstanceStatePut{Action: "start"}))
	Eventually(t, "an address", func() error {
		state, err := client.GetInstanceState(ctx, name)
		if err != nil {
			return err
		}
		for _, address := range state.Network["eth0"].Addresses {
			if address.Scope == "global" && address.Family == "inet" {
				c.Target.Addresses = []string{address.Address}
				return nil
			}
		}
		return errors.New("no address yet")
	})
	return c
}

// identify adds variables such as HOMELABOPS_INSTANCE to the spec and returns the files of a renderer.Issuer, as the engine does.
func (c *Container) identify(ctx context.Context, t testing.TB, r renderer.Renderer, a renderer.App, spec renderer.Spec) []renderer.File {
	t.Helper()
	server, err := c.Client.GetServer(ctx)
	if err != nil {
		t.Fatal(err)
	}
	id := app.Identity{App: a.Name, Replica: "0", Node: server.Environment.ServerName, Instance: c.Target.Instance}
	variables := id.Environment()
	if injector, ok := r.(renderer.Injector); ok {
		maps.Copy(variables, injector.Inject(id))
	}
	for name, value := range variables {
		spec.Config["environment."+name] = value
	}
	issuer, ok := r.(renderer.Issuer)
	if !ok {
		return nil
	}
	files, err := issuer.Issue(a, id, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// wait returns a function that waits for an operation, and ends the test if the operation fails.
func (c *Container) wait(ctx context.Context, t testing.TB, what string) func(incus.Operation, error) {
	t.Helper()
	return func(op incus.Operation, err error) {
		t.Helper()
		if err == nil {
			err = op.Wait(ctx)
		}
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
}

// AwaitHealthy waits until the instance is healthy.
func (c *Container) AwaitHealthy(t testing.TB, r renderer.Renderer, a renderer.App) {
	t.Helper()
	Eventually(t, "health", func() error { return r.Healthy(t.Context(), c.Prober, a, c.Target) })
}

// Eventually calls check until it returns nil. The test fails if this takes longer than startTimeout.
func Eventually(t testing.TB, what string, check func() error) {
	t.Helper()
	deadline := time.Now().Add(startTimeout)
	for {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s: %v", what, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// URL returns the URL of a port of the instance.
func (c *Container) URL(port string) string {
	return "http://" + net.JoinHostPort(c.Target.Addresses[0], port) + "/"
}

// Exec implements renderer.Machine.
func (c *Container) Exec(ctx context.Context, instance string, post incus.ExecPost) (incus.ExecResult, error) {
	return c.Client.ExecInstance(ctx, instance, post)
}

// ReadFile implements renderer.Machine.
func (c *Container) ReadFile(ctx context.Context, instance, path string) (string, []string, error) {
	content, info, err := c.Client.GetInstanceFile(ctx, instance, path)
	if errors.Is(err, incus.ErrNotFound) {
		err = nil
	}
	return string(content), info.Entries, err
}

// SetCommand implements renderer.Machine. It does nothing, because these tests use only system images.
func (c *Container) SetCommand(context.Context, string, []string) error { return nil }

// PushFile implements renderer.Machine.
func (c *Container) PushFile(ctx context.Context, instance string, f renderer.File) error {
	push := func() error {
		return c.Client.CreateInstanceFile(ctx, instance, f.Path, incus.File{Content: strings.NewReader(f.Content), Mode: f.Permissions(), UID: f.UID, GID: f.GID})
	}
	if err := push(); !errors.Is(err, incus.ErrNotFound) {
		return err
	}
	var above []string
	for dir := path.Dir(f.Path); dir != "/"; dir = path.Dir(dir) {
		above = append([]string{dir}, above...)
	}
	for _, dir := range above {
		if err := c.Client.CreateInstanceDirectory(ctx, instance, dir, 0o755, 0, 0); err != nil && !errors.Is(err, incus.ErrAlreadyExists) {
			return err
		}
	}
	return push()
}

// RemoveAll implements renderer.Machine.
func (c *Container) RemoveAll(ctx context.Context, instance, file string) error {
	_, err := c.Exec(ctx, instance, incus.ExecPost{Command: []string{"rm", "-rf", "--", file}})
	return err
}
