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

const configuration = `terraform {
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

// notesDeadline is how long a broken version of the notes App keeps its clients waiting.
const notesDeadline = 8 * time.Second

// apps is the story of the two Apps.
type apps struct {
	user
	results *table
	web     string // the URLs of the Apps
	notes   string
}

func appsStory(ctx context.Context, l *lab.Lab, built *terraform.Workspace, keep bool, results *table) error {
	for _, alias := range []string{"notes/1.0.0", "notes/1.1.0", "notes/2.0.0-corrupt", "web/1.0.0", "web/1.1.0", "web/2.0.0-bad"} {
		if err := l.Import(ctx, alias, io.Discard); err != nil {
			return err
		}
	}
	listen := l.Record().Subnet.DemoForward().String()
	u, err := newUser(ctx, built, "apps", fmt.Sprintf(configuration, l.Socket(), notesDeadline, listen))
	if err != nil {
		return err
	}
	a := &apps{user: u, results: results, web: "http://" + listen + "/"}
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

func (a *apps) create(ctx context.Context) error {
	const step = "Apps: create one with data, and one without"
	out, err := a.applies(ctx, step, 0)
	if err != nil {
		return err
	}
	all, err := a.Instances(ctx)
	a.notes = "http://" + all["notes"]["0"].IPv4 + ":8080/" // the instance keeps its address
	a.results.row(step, out.Took, "", "both run")
	return err
}

// updates applies two images. It returns an error unless the update passes, or else fails because of the health check.
func (a *apps) updates(ctx context.Context, step string, status int, notes, web string) (time.Duration, error) {
	out, err := a.applies(ctx, step, status, "-var", "notes=notes/"+notes, "-var", "web=web/"+web)
	if err == nil && status != 0 && !strings.Contains(out.Text, "500 Internal Server Error") {
		err = fmt.Errorf("%q has not failed because of its health check", step)
	}
	return out.Took, err
}

// updateWithData updates the notes App while rows are written to it.
func (a *apps) updateWithData(ctx context.Context) error {
	rows := 0
	for _, u := range []struct {
		step, version, outcome string
		status                 int
	}{
		{"App with data: a good version", "1.1.0", "updated", 0},
		{"App with data: a version that damages it", "2.0.0-corrupt", "rolled back with its data", 1},
	} {
		writer := startWriter(ctx, a.notes)
		took, err := a.updates(ctx, u.step, u.status, u.version, "1.0.0")
		found, lost := writer.result(rows)
		if err := errors.Join(err, lost); err != nil {
			return err
		}
		if found.down > took+time.Second || (u.status != 0 && found.down < notesDeadline) {
			return fmt.Errorf("a downtime of %s doesn't fit an apply of %s", found.down, took)
		}

		rows = found.rows
		a.results.row(u.step, took, found.String(), u.outcome)
	}
	return nil
}

// updateWithoutData updates the web App while it gets requests.
func (a *apps) updateWithoutData(ctx context.Context) error {
	for _, u := range []struct {
		step, version, outcome string
		status                 int
	}{
		{"App without data: a good version", "1.1.0", "updated", 0},
		{"App without data: a broken version", "2.0.0-bad", "rolled back", 1},
	} {
		clients := load.Start(ctx, a.web, 4)
		took, err := a.updates(ctx, u.step, u.status, "1.1.0", u.version)
		requests := clients.Stop()
		if err != nil {
			return err
		}
		if requests.Failed > 0 {
			return fmt.Errorf("requests have failed: %s", requests)
		}
		a.results.row(u.step, took, traffic(requests), u.outcome)
	}
	return nil
}

func (a *apps) printInstructions() {
	fmt.Printf(`
The Apps are still running. To inspect them:
  eval "$(go run ./internal/test/lab/cmd/lab env)" && incus list
  curl %s
  cd %s && TF_CLI_CONFIG_FILE=terraform.rc %s plan
To delete them:
  cd %[2]s && TF_CLI_CONFIG_FILE=terraform.rc %[3]s destroy && rm -r %[4]s
  go run ./internal/test/lab/cmd/lab down   # only if the demo started the Incus server
`, a.web, a.Dir, a.CLI, filepath.Dir(a.Dir))
}

// cleanUp destroys the Apps.
func (a *apps) cleanUp(ctx context.Context) {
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
