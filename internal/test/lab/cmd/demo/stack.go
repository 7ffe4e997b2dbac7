//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// This file is the "stack" demo. It deploys a Compose file with a web service and a database, and then updates it twice to a release whose
// migration drops a column and whose web page fails. The first update is rolled back together with the data. The second is rehearsed, which
// means tried on a copy first, and so is rejected without any downtime.

// stackConfiguration is the format string for main.tf. Its arguments are the Incus socket, healthy_deadline and rehearse.
const stackConfiguration = `terraform {
  required_providers {
    homelabops = { source = "homelabops/homelabops" }
  }
}

provider "homelabops" {
  address = "unix://%s"
}

resource "homelabops_stack" "shop" {
  name    = "shop"
  files   = ["compose.yaml"]
  rollout = { min_healthy_time = "2s", settle_time = "1s", client_wait = "1m", healthy_deadline = %q, rehearse = %t }
}
`

// composeFile is the format string for compose.yaml. Its arguments are the image tag of the service web, and the SQL of the migration. Release 3
// of web keeps its port open but responds with status 500, and the service defines no health check.
const composeFile = `services:
  web:
    image: example/service:%s
    restart: always
    ports: ["8000:8080"]
    environment: {STANDIN_PAGE: 1}
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate:
    image: postgres:17.6
    entrypoint: [psql, "postgres://postgres:demo@db", -c, %q]
  db:
    image: postgres:17.6
    restart: always
    environment: {POSTGRES_PASSWORD: demo}
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1]}
    volumes: [db:/var/lib/postgresql/data]
    command: [postgres, -c, "listen_addresses=*", -c, hba_file=/hba] # what the official image sets, and the lab's doesn't
    configs: [hba]
volumes: {db: }
configs: {hba: {content: "local all all trust\nhost all all all scram-sha-256\n"}}
`

// stackStep describes one apply of the stack and its expected exit code.
type stackStep struct {
	title, release, migration string
	rehearse                  bool
	wantExitCode              int
}

// runStackDemo runs the demo with the provider from the workspace built, and adds a row to results for each step. It doesn't destroy the stack,
// because the Incus server ends together with the demo.
func runStackDemo(ctx context.Context, l *lab.Lab, built *terraform.Workspace, results *table) error {
	const (
		orders = "create table if not exists orders as select generate_series(1, 1000) as price"
		drop   = "alter table orders drop column price"
	)
	u, err := newUser(ctx, built, "stack", stackStep{}.configuration(l))
	if err != nil {
		return err
	}

	for _, step := range []stackStep{
		{title: "Stack: create it from compose.yaml", release: "1", migration: orders},
		{title: "Stack: a version that drops a column", release: "3", migration: drop, wantExitCode: 1},
		{title: "Stack: the same, first on a copy", release: "3", migration: drop, wantExitCode: 1, rehearse: true},
	} {
		if err := step.run(ctx, l, u, results); err != nil {
			return err
		}
	}
	return nil
}

// configuration returns the main.tf for this step.
func (s stackStep) configuration(l *lab.Lab) string {
	deadline := "2m"
	if s.wantExitCode != 0 { // fail sooner: by default, an idle service whose page responds with 500 gets a minute to recover
		deadline = "20s"
	}
	return fmt.Sprintf(stackConfiguration, l.Socket(), deadline, s.rehearse)
}

// run applies the step while clients send requests. It checks that the apply ends as expected, and that the database still has all its data.
func (s stackStep) run(ctx context.Context, l *lab.Lab, u user, results *table) error {
	if err := errors.Join(u.Write("main.tf", s.configuration(l)), u.Write("compose.yaml", fmt.Sprintf(composeFile, s.release, s.migration))); err != nil {
		return err
	}

	clients := load.StartVisitors(ctx, nil, "http://127.0.0.1:8000/release")
	out, err := u.apply(ctx, s.title, s.wantExitCode)
	requests := clients.Stop()
	switch {
	case err != nil:
		return err
	case s.wantExitCode != 0 && !strings.Contains(out.Text, "answers 500"):
		return fmt.Errorf("%q has not failed because of its page", s.title)
	case s.rehearse && requests.Failed > 0:
		return fmt.Errorf("requests have failed during the rehearsal: %v", requests.Errors)
	}

	rows, err := l.Incus(ctx, "exec", "shop-db", "--", "psql", "-U", "postgres", "-Atc", "select count(price) from orders")
	if rows = strings.TrimSpace(rows); err != nil || rows != "1000" {
		return errors.Join(err, fmt.Errorf("the database has %q prices instead of 1000", rows))
	}

	switch {
	case s.wantExitCode == 0:
		results.row(s.title, out.Took, "", "runs with 1000 prices")
	case s.rehearse:
		results.row(s.title, out.Took, describeTraffic(requests), "refused, never stopped")
	default:
		results.row(s.title, out.Took, describeTraffic(requests), "rolled back with all 1000 prices")
	}
	return nil
}
