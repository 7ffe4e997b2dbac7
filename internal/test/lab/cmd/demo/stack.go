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

// composeFile needs the release of the service web, and its migration. Release 3 keeps its port open and answers 500, and web has no check.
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

// stackStep is an apply of the stack.
type stackStep struct {
	text, release, migration string
	rehearses                bool
	status                   int
}

// stackStory updates a stack to a release that migrates the database and then fails, without a rehearsal and with one. The server ends with
// the demo, so it cleans up nothing there.
func stackStory(ctx context.Context, l *lab.Lab, built *terraform.Workspace, results *table) error {
	const (
		orders = "create table if not exists orders as select generate_series(1, 1000) as price"
		drop   = "alter table orders drop column price"
	)
	u, err := newUser(ctx, built, "stack", stackStep{}.configuration(l))
	if err != nil {
		return err
	}

	for _, step := range []stackStep{
		{text: "Stack: create it from compose.yaml", release: "1", migration: orders},
		{text: "Stack: a version that drops a column", release: "3", migration: drop, status: 1},
		{text: "Stack: the same, first on a copy", release: "3", migration: drop, status: 1, rehearses: true},
	} {
		if err := step.take(ctx, l, u, results); err != nil {
			return err
		}
	}
	return nil
}

func (s stackStep) configuration(l *lab.Lab) string {
	deadline := "2m"
	if s.status != 0 { // by default, an idle page that answers 500 gets a minute
		deadline = "20s"
	}
	return fmt.Sprintf(stackConfiguration, l.Socket(), deadline, s.rehearses)
}

func (s stackStep) take(ctx context.Context, l *lab.Lab, u user, results *table) error {
	if err := errors.Join(u.Write("main.tf", s.configuration(l)), u.Write("compose.yaml", fmt.Sprintf(composeFile, s.release, s.migration))); err != nil {
		return err
	}

	clients := load.StartVisitors(ctx, nil, "http://127.0.0.1:8000/release")
	out, err := u.applies(ctx, s.text, s.status)
	requests := clients.Stop()
	switch {
	case err != nil:
		return err
	case s.status != 0 && !strings.Contains(out.Text, "answers 500"):
		return fmt.Errorf("%q has not failed because of its page", s.text)
	case s.rehearses && requests.Failed > 0:
		return fmt.Errorf("requests have failed during the rehearsal: %v", requests.Errors)
	}

	rows, err := l.Incus(ctx, "exec", "shop-db", "--", "psql", "-U", "postgres", "-Atc", "select count(price) from orders")
	if rows = strings.TrimSpace(rows); err != nil || rows != "1000" {
		return errors.Join(err, fmt.Errorf("the database has %q prices instead of 1000", rows))
	}

	switch {
	case s.status == 0:
		results.row(s.text, out.Took, "", "runs with 1000 prices")
	case s.rehearses:
		results.row(s.text, out.Took, traffic(requests), "refused, never stopped")
	default:
		results.row(s.text, out.Took, traffic(requests), "rolled back with all 1000 prices")
	}
	return nil
}
