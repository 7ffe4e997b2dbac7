//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// This file is the "apps" demo. It deploys two Apps (resources that each run one image): "notes", which stores data, and "web", which doesn't.
// Each is updated to a good version and then to a broken one, while clients measure downtime, failed requests and lost data.

// appsConfiguration is the format string for main.tf. Its arguments are the Incus socket, notesDeadline and the web App's listen address.
const appsConfiguration = `terraform {
  required_providers {
    homelabops = { source = "homelabops/homelabops" }
  }
}

provider "homelabops" {
  address = "unix://%s"
}

variable "notes" { default = "notes/1.0.0" }
variable "web" { default = "web/1.0.0" }

# An application with data. It stops during an update.
resource "homelabops_app" "notes" {
  name     = "notes"
  type     = "generic-stateful"
  image    = var.notes
  replicas = 1
  volumes  = { data = { path = "/var/lib/app", retain = false } }

  health  = { http = { port = 8080, path = "/" }, interval = "1s" }
  rollout = { min_healthy_time = "2s", healthy_deadline = "%s", settle_time = "1s" }
}

# An application without data. Its updates have no downtime.
resource "homelabops_app" "web" {
  name     = "web"
  type     = "generic-stateless"
  image    = var.web
  replicas = 2

  endpoint = {
    listen_address = "%s"
    ports          = [{ listen = 80, target = 8080 }]
  }
  health  = { http = { port = 8080, path = "/" }, interval = "1s" }
  rollout = { min_healthy_time = "3s", healthy_deadline = "12s", settle_time = "2s", drain_timeout = "5s" }
}
`

// notesDeadline is the healthy_deadline of the notes App. A broken version is rolled back only after this time, so its clients see at least this
// much downtime.
const notesDeadline = 8 * time.Second

// appsDemo holds the state of the "apps" demo.
type appsDemo struct {
	user
	results  *table
	webURL   string
	notesURL string
}

// runAppsDemo runs the demo with the provider from the workspace built, and adds a row to results for each step. It destroys the Apps
// afterwards, unless keep is set.
func runAppsDemo(ctx context.Context, l *lab.Lab, built *terraform.Workspace, keep bool, results *table) error {
	for _, alias := range []string{"notes/1.0.0", "notes/1.1.0", "notes/2.0.0-corrupt", "web/1.0.0", "web/1.1.0", "web/2.0.0-bad"} {
		if err := l.Import(ctx, alias, io.Discard); err != nil {
			return err
		}
	}

	listen := l.Record().Subnet.DemoForward().String()
	u, err := newUser(ctx, built, "apps", fmt.Sprintf(appsConfiguration, l.Socket(), notesDeadline, listen))
	if err != nil {
		return err
	}
	a := &appsDemo{user: u, results: results, webURL: "http://" + listen + "/"}
	if !keep {
		defer a.cleanUp(context.WithoutCancel(ctx))
	}

	for _, part := range []func(context.Context) error{a.create, a.updateWithData, a.updateWithoutData} {
		if err := part(ctx); err != nil {
			return err
		}
	}
	if !keep {
		return nil
	}
	a.printInstructions()
	return a.Write("terraform.tfvars", "notes = \"notes/1.1.0\"\nweb   = \"web/1.1.0\"\n")
}

// create deploys the first version of both Apps.
func (a *appsDemo) create(ctx context.Context) error {
	const step = "Apps: create one with data, and one without"
	out, err := a.apply(ctx, step, 0)
	if err != nil {
		return err
	}
	instances, err := a.Instances(ctx)
	a.notesURL = "http://" + instances["notes"]["0"].IPv4 + ":8080/" // the instance keeps its address
	a.results.row(step, out.Took, "", "both run")
	return err
}

// update applies the given image versions of the notes and web Apps, and returns how long the apply took. It returns an error if the apply
// doesn't exit with wantExitCode, or if an expected failure wasn't caused by the health check.
func (a *appsDemo) update(ctx context.Context, step string, wantExitCode int, notes, web string) (time.Duration, error) {
	out, err := a.apply(ctx, step, wantExitCode, "-var", "notes=notes/"+notes, "-var", "web=web/"+web)
	if err == nil && wantExitCode != 0 && !strings.Contains(out.Text, "500 Internal Server Error") {
		err = fmt.Errorf("%q has not failed because of its health check", step)
	}
	return out.Took, err
}

// updateWithData updates the notes App while a client writes rows to it, and checks that no confirmed row is lost.
func (a *appsDemo) updateWithData(ctx context.Context) error {
	rows := 0
	for _, update := range []struct {
		step, version, outcome string
		wantExitCode           int
	}{
		{"App with data: a good version", "1.1.0", "updated", 0},
		{"App with data: a version that damages it", "2.0.0-corrupt", "rolled back with its data", 1},
	} {
		writer := startWriter(ctx, a.notesURL)
		took, err := a.update(ctx, update.step, update.wantExitCode, update.version, "1.0.0")
		found, writeErr := writer.result(rows)
		if err := errors.Join(err, writeErr); err != nil {
			return err
		}

		// Check that the measured downtime is plausible.
		longerThanApply := found.down > took+time.Second
		shorterThanDeadline := update.wantExitCode != 0 && found.down < notesDeadline
		if longerThanApply || shorterThanDeadline {
			return fmt.Errorf("a downtime of %s doesn't fit an apply of %s", found.down, took)
		}

		rows = found.rows
		a.results.row(update.step, took, found.String(), update.outcome)
	}
	return nil
}

// updateWithoutData updates the web App while clients send requests to it, and checks that no request fails.
func (a *appsDemo) updateWithoutData(ctx context.Context) error {
	for _, update := range []struct {
		step, version, outcome string
		wantExitCode           int
	}{
		{"App without data: a good version", "1.1.0", "updated", 0},
		{"App without data: a broken version", "2.0.0-bad", "rolled back", 1},
	} {
		clients := load.Start(ctx, a.webURL, 4)
		took, err := a.update(ctx, update.step, update.wantExitCode, "1.1.0", update.version)
		requests := clients.Stop()
		if err != nil {
			return err
		}
		if requests.Failed > 0 {
			return fmt.Errorf("requests have failed: %s", requests)
		}
		a.results.row(update.step, took, describeTraffic(requests), update.outcome)
	}
	return nil
}

func (a *appsDemo) printInstructions() {
	fmt.Printf(`
The Apps are still running. To inspect them:
  eval "$(go run ./internal/test/lab/cmd/lab env)" && incus list
  curl %s
  cd %s && TF_CLI_CONFIG_FILE=terraform.rc %s plan
To delete them:
  cd %[2]s && TF_CLI_CONFIG_FILE=terraform.rc %[3]s destroy && rm -r %[4]s
  go run ./internal/test/lab/cmd/lab down   # only if the demo started the Incus server
`, a.webURL, a.Dir, a.CLI, filepath.Dir(a.Dir))
}

// cleanUp destroys the Apps.
func (a *appsDemo) cleanUp(ctx context.Context) {
	ctx, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	out, err := a.Destroy(ctx)
	if err == nil && out.Code != 0 {
		err = errors.New(out.Text)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "demo: could not destroy the Apps: %v\n", err)
	}
}
