//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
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
  rollout = { min_healthy_time = "2s", settle_time = "1s", healthy_deadline = %q, rehearse = %t }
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

var brokenPage = regexp.MustCompile(`answers\s+500`)

// stackStory updates a stack to a release that migrates the database and then fails, without a rehearsal and with one. The server ends with
// the demo, so it cleans up nothing there.
func stackStory(ctx context.Context, l *lab.Lab, built *terraform.Workspace, report io.Writer) error {
	w := built.In(filepath.Join(built.Dir, "stack"))
	if err := os.MkdirAll(w.Dir, 0o755); err != nil {
		return err
	}
	var t table
	apply := func(step, release, migration string, rehearse bool, code int) (string, error) {
		fmt.Fprintf(os.Stderr, "$ terraform apply   # %s\n", step)
		deadline := "2m"
		if code != 0 { // a page that answers 500 is waited for, because a migration may still be running
			deadline = "20s"
		}
		err := errors.Join(w.Write("main.tf", fmt.Sprintf(stackConfiguration, l.Socket(), deadline, rehearse)),
			w.Write("compose.yaml", fmt.Sprintf(composeFile, release, migration)))
		if err != nil {
			return "", err
		}
		clients := load.Start(ctx, "http://127.0.0.1:8000/release", 1)
		out, err := w.Apply(ctx)
		requests := clients.Stop()
		if err != nil || out.Code != code {
			return "", errors.Join(err, fmt.Errorf("terraform apply ended with %d:\n%s", out.Code, out.Text))
		}
		if code != 0 && !brokenPage.MatchString(errorText(out.Text)) {
			return "", fmt.Errorf("the update has not failed because of its page:\n%s", out.Text)
		}
		rows, err := l.Incus(ctx, "exec", "shop-db", "--", "psql", "-U", "postgres", "-Atc", "select count(price) from orders")
		if rows = strings.TrimSpace(rows); err != nil || rows != "1000" {
			return "", errors.Join(err, fmt.Errorf("the database has %q prices instead of 1000", rows))
		}
		if rehearse && requests.Failed > 0 {
			return "", fmt.Errorf("requests failed during the rehearsal: %v", requests.Errors)
		}
		seen := ""
		if code != 0 {
			seen = traffic(requests)
		}
		t.row(step, out.Took, seen, "the database has all "+rows+" prices")
		return out.Text, nil
	}
	const orders = "create table if not exists orders as select generate_series(1, 1000) as price"
	if _, err := apply("create a stack from compose.yaml", "1", orders, false, 0); err != nil {
		return err
	}
	const drop = "alter table orders drop column price"
	if _, err := apply("drop the column price, answer 500", "3", drop, false, 1); err != nil {
		return err
	}
	failed, err := apply("the same with rehearse = true", "3", drop, true, 1)
	if err != nil {
		return err
	}
	fmt.Fprintln(report)
	t.print(report)
	fmt.Fprintf(report, "\nTerraform's error for the stack:\n%s\n", indent(errorText(failed)))
	return nil
}
