package backuptest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/monitor"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// Monitor returns a new process of the homelabops_monitor in an instance. web receives the notifications that the monitor sends. The monitor only polls
// when the test calls its Round method.
func (a *Agents) Monitor(instance string, web http.RoundTripper) (*monitor.Monitor, error) {
	var secrets backup.Secrets
	text, _, _ := a.server.File(instance, backup.SecretsFile)
	if err := json.Unmarshal(text, &secrets); err != nil {
		return nil, fmt.Errorf("read %s in %s: %w", backup.SecretsFile, instance, err)
	}

	client, err := incus.New(incus.Config{Transport: a.server.Transport(), Project: secrets.Settings.Project, UserAgent: "homelabops-backup"})
	if err != nil {
		return nil, err
	}
	lookup := func(context.Context, string) ([]string, error) { return []string{"192.0.2.1"}, nil }
	return monitor.New(secrets, monitor.Env{Incus: client, Clock: a.clock, Transport: web, Lookup: lookup, Log: log.New(io.Discard, "", 0)}), nil
}

// execMonitor runs a command of the monitor program, as the Incus exec API would.
func (a *Agents) execMonitor(ctx context.Context, c incustest.Command) incus.ExecResult {
	var output bytes.Buffer
	m, err := a.Monitor(c.Instance, cmp.Or[http.RoundTripper](a.Receivers, acceptAllReceiver{}))
	// This command waits for the test messages that the real monitor sends at startup. No main process runs here, so send them now.
	if err == nil && slices.Contains(c.Command, monitor.GreetedCommand) {
		m.Greet(ctx)
	}
	if err == nil {
		err = m.Command(ctx, c.Command[1:], &output)
	}
	if err != nil {
		return incus.ExecResult{ExitCode: 1, Stderr: []byte(err.Error())}
	}
	return incus.ExecResult{Stdout: output.Bytes()}
}

// acceptAllReceiver responds to every request with 200 OK.
type acceptAllReceiver struct{}

// RoundTrip implements http.RoundTripper.
func (acceptAllReceiver) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}
