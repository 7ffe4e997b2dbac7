//go:build lab

package probe_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/probe"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
)

// within is an Incus client. If folder is set, commands in an instance can only use the programs in that folder.
type within struct {
	*incus.Client
	folder string
}

func (w within) DialExec(ctx context.Context, name string, post incus.ExecPost, ready func(string) bool) (net.Conn, error) {
	if w.folder != "" {
		post.Environment = map[string]string{"PATH": w.folder}
	}
	return w.Client.DialExec(ctx, name, post, ready)
}

// fromInside returns a Prober that can only connect through commands inside the instance, with the programs in folder.
func fromInside(c *renderertest.Container, folder string) *probe.Prober {
	return &probe.Prober{Server: within{c.Client, folder}, Direct: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("not reachable from this machine")
	}}
}

// processes returns the sorted command lines of a container's processes, except for ps itself.
func processes(t *testing.T, c *renderertest.Container) []string {
	t.Helper()
	got, err := c.Exec(t.Context(), c.Target.Instance, incus.ExecPost{Command: []string{"ps", "-o", "args"}})
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(got.Stdout)), "\n")
	return slices.Sorted(slices.Values(slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "ps ") })))
}

// settled waits until the container has booted and returns its processes.
func settled(t *testing.T, c *renderertest.Container) []string {
	t.Helper()
	var before []string
	renderertest.Eventually(t, "the end of the boot", func() error {
		now := processes(t, c)
		defer func() { before = now }()
		if !slices.Equal(now, before) {
			return fmt.Errorf("the processes changed from %q to %q", before, now)
		}
		return nil
	})
	return before
}

// awaitProcesses waits until exactly these processes run.
func awaitProcesses(t *testing.T, c *renderertest.Container, want []string) {
	t.Helper()
	renderertest.Eventually(t, "the original processes", func() error {
		if got := processes(t, c); !slices.Equal(got, want) {
			return fmt.Errorf("%q run, want %q", got, want)
		}
		return nil
	})
}

func TestLabTunnelsThroughEveryTool(t *testing.T) {
	t.Parallel()
	a := renderertest.App(t, generic.Stateless{}, nil)
	c := renderertest.Deploy(t, generic.Stateless{}, a, "sockets/bookworm")
	renderertest.Eventually(t, "the servers", func() error {
		return errors.Join(c.Prober.TCP(t.Context(), c.Target, renderer.TCPProbe{Port: 7000}), c.Prober.TCP(t.Context(), c.Target, renderer.TCPProbe{Port: 8080}))
	})
	tools := map[string][]string{
		"bash": {"/usr/bin/bash", "/usr/bin/dd"}, "busybox nc": {"/usr/bin/busybox"}, "socat": {"/usr/bin/socat"}, "nc of OpenBSD": {"/usr/bin/nc.openbsd"},
	}
	folders := map[string]string{"all tools": ""}
	var script strings.Builder
	for tool, programs := range tools {
		folder := "/tools/" + strings.ReplaceAll(tool, " ", "-")
		folders[tool] = folder
		fmt.Fprintf(&script, "mkdir -p %s; ln -s /usr/bin/busybox %[1]s/sh; ln -s /usr/bin/busybox %[1]s/grep\n", folder)
		for _, program := range programs {
			name, _, _ := strings.Cut(program[strings.LastIndex(program, "/")+1:], ".")
			fmt.Fprintf(&script, "ln -s %s %s/%s\n", program, folder, name)
		}
	}
	if got, err := c.Exec(t.Context(), c.Target.Instance, incus.ExecPost{Command: []string{"sh", "-ec", script.String()}}); err != nil || got.ExitCode != 0 {
		t.Fatalf("%+v, %v", got, err)
	}
	before := settled(t, c)

	for _, tool := range slices.Sorted(maps.Keys(folders)) {
		t.Run(tool, func(t *testing.T) {
			p := fromInside(c, folders[tool])
			tunnelHTTP(t, c, p)
			tunnelBytes(t, c, p)
			_, err := p.Dial(t.Context(), c.Target, 7002)
			if err == nil || !strings.Contains(err.Error(), "connection refused (checked inside the instance)") {
				t.Errorf("dialing a closed port returned %v", err)
			}
			awaitProcesses(t, c, before)
			closeBlockedTunnel(t, c, p, before)
		})
	}
	openManyTunnelsAtOnce(t, c, before)
	tunnelBreaksWhenInstanceStops(t, c)
}

func tunnelHTTP(t *testing.T, c *renderertest.Container, p *probe.Prober) {
	t.Helper()
	client := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return p.Dial(ctx, c.Target, 8080) },
	}}
	resp, err := client.Get("http://web/")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || string(body) != "hello\n" {
		t.Errorf("got %q, %v over HTTP", body, err)
	}
}

// tunnelBytes sends 10 MB in both directions at once.
func tunnelBytes(t *testing.T, c *renderertest.Container, p *probe.Prober) {
	t.Helper()
	began := time.Now()
	conn, err := p.Dial(t.Context(), c.Target, 7000)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	made := time.Since(began)
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	sent := make([]byte, 10<<20)
	_, _ = rand.Read(sent)
	written := make(chan error, 1)
	go func() {
		_, err := io.Copy(conn, bytes.NewReader(sent))
		written <- err
	}()
	sum := sha256.New()
	n, err := io.CopyN(sum, conn, int64(len(sent)))
	if err := errors.Join(err, <-written); err != nil {
		t.Fatalf("%v, after %d bytes", err, n)
	}
	if want := sha256.Sum256(sent); !bytes.Equal(sum.Sum(nil), want[:]) {
		t.Error("the received bytes differ from those sent")
	}
	t.Logf("connected in %s; 10 MB in both directions in %s", made.Round(time.Millisecond), (time.Since(began) - made).Round(time.Millisecond))
}

// closeBlockedTunnel closes a connection whose buffers are full because the other side doesn't read.
func closeBlockedTunnel(t *testing.T, c *renderertest.Container, p *probe.Prober, before []string) {
	t.Helper()
	conn, err := p.Dial(t.Context(), c.Target, 7001)
	if err != nil {
		t.Fatal(err)
	}
	renderertest.Eventually(t, "a blocked connection", func() error {
		_ = conn.SetWriteDeadline(time.Now().Add(2 * time.Second))
		if _, err := conn.Write(make([]byte, 1<<20)); err == nil {
			return errors.New("the connection still accepts data")
		}
		return nil
	})
	if err := conn.Close(); err != nil {
		t.Error(err)
	}
	awaitProcesses(t, c, slices.Sorted(slices.Values(append([]string{"sleep 600"}, before...)))) // the server's own process remains
	if got, err := c.Exec(t.Context(), c.Target.Instance, incus.ExecPost{Command: []string{"killall", "sleep"}}); err != nil {
		t.Errorf("%+v, %v", got, err)
	}
	awaitProcesses(t, c, before)
}

func openManyTunnelsAtOnce(t *testing.T, c *renderertest.Container, before []string) {
	p := fromInside(c, "")
	began := time.Now()
	var all, open sync.WaitGroup
	open.Add(64)
	for i := range 64 {
		all.Go(func() {
			conn, err := p.Dial(t.Context(), c.Target, 7000)
			open.Done()
			if err != nil {
				t.Error(err)
				return
			}
			defer func() { _ = conn.Close() }()
			open.Wait() // all of them are open at the same time
			word := fmt.Sprintf("%04d", i)
			_, err = io.WriteString(conn, word)
			got := make([]byte, 4)
			if _, readErr := io.ReadFull(conn, got); err != nil || readErr != nil || string(got) != word {
				t.Errorf("got %q, %v, %v", got, err, readErr)
			}
		})
	}
	open.Wait()
	t.Logf("64 connections in %s", time.Since(began).Round(time.Millisecond))
	all.Wait()
	awaitProcesses(t, c, before)
}

func tunnelBreaksWhenInstanceStops(t *testing.T, c *renderertest.Container) {
	conn, err := fromInside(c, "").Dial(t.Context(), c.Target, 7000)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	op, err := c.Client.UpdateInstanceState(t.Context(), c.Target.Instance, incus.InstanceStatePut{Action: "stop", Force: true})
	if err == nil {
		err = op.Wait(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(conn)
	if err == nil || !strings.Contains(err.Error(), "the command ended with exit code") {
		t.Errorf("reading returned %q, %v", got, err)
	}
}
