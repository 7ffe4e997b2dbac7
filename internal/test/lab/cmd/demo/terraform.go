//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// app holds the demo's Apps and their Terraform workspace.
type app struct {
	*terraform.Workspace
	listen string            // address of the web App
	notes  string            // address of the notes App's instance
	images map[string]string // image of each App
}

const configuration = `terraform {
  required_providers {
    homelabops = { source = "homelabops/homelabops" }
  }
}

provider "homelabops" {
  address = "unix://%s"
}

variable "notes" { default = "notes/1.1.0" }
variable "web" { default = "web/1.1.0" }

# An application with data. It stops during an update.
resource "homelabops_app" "notes" {
  name     = "notes"
  type     = "generic-stateful"
  image    = var.notes
  replicas = 1
  volumes  = { data = { path = "/var/lib/app", retain = false } }

  health  = { http = { port = 8080, path = "/" }, interval = "1s" }
  rollout = { min_healthy_time = "2s", healthy_deadline = "8s", settle_time = "1s" }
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

// newApp writes the configuration.
func newApp(l *lab.Lab, w *terraform.Workspace) (*app, error) {
	a := &app{Workspace: w, listen: l.Record().Subnet.DemoForward().String(), images: map[string]string{"notes": "notes/1.0.0", "web": "web/1.0.0"}}
	return a, w.Write("main.tf", fmt.Sprintf(configuration, l.Socket(), a.listen))
}

type outcome struct {
	took      time.Duration
	instances map[string]string // instances after the command, by App
	text      string            // output of the CLI
}

// variables returns the -var arguments that set each App's image.
func (a *app) variables() []string {
	return []string{"-var", "notes=" + a.images["notes"], "-var", "web=" + a.images["web"]}
}

// rollOut applies the configuration with another image for one App. If the apply fails, it returns both an outcome and an error.
func (a *app) rollOut(ctx context.Context, name, image string) (outcome, error) {
	a.images[name] = image
	fmt.Fprintf(os.Stderr, "$ terraform apply %s\n", strings.Join(a.variables(), " "))
	out, err := a.Apply(ctx, a.variables()...)
	if err == nil && out.Code != 0 {
		err = fmt.Errorf("terraform apply of %s failed:\n%s", image, out.Text)
	}
	all, look := a.Instances(ctx)
	if look != nil {
		return outcome{}, errors.Join(err, look)
	}
	a.notes = all["notes"]["0"].IPv4
	return outcome{took: out.Took, instances: map[string]string{"notes": terraform.Line(all["notes"]), "web": terraform.Line(all["web"])}, text: out.Text}, err
}

var planLine = regexp.MustCompile(`(?m)^Plan: .*$`)

// pending returns the pending changes, as Terraform plans them. It returns an error if there are none.
func (a *app) pending(ctx context.Context) (outcome, error) {
	out, err := a.Plan(ctx, a.variables()...)
	if err != nil {
		return outcome{}, err
	}
	if out.Code != 2 {
		return outcome{}, fmt.Errorf("the plan after the rollback doesn't show the change (exit code %d):\n%s", out.Code, out.Text)
	}
	return outcome{took: out.Took, text: strings.TrimPrefix(planLine.FindString(out.Text), "Plan: ")}, nil
}

// cleanUp destroys the Apps.
func (a *app) cleanUp(ctx context.Context) {
	ctx, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	out, err := a.Destroy(ctx, a.variables()...)
	if err == nil && out.Code != 0 {
		err = errors.New(out.Text)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "demo: could not destroy the Apps: %v\n", err)
	}
}

// errorText returns the error in the output of a failed apply.
func errorText(output string) string {
	if n := strings.Index(output, "Error: "); n >= 0 {
		output = output[n:]
	}
	var lines []string
	for line := range strings.Lines(output) {
		lines = append(lines, strings.TrimSuffix(strings.TrimLeft(line, "│╷╵ "), "\n"))
	}
	return strings.TrimSpace(strings.Join(lines, "\n"))
}
